package meta

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangePolicyHistory byte = 0x30 // (single row) -> PolicyHistory
	rangePolicy        byte = 0x31 // u64 revision -> Policy
	rangeDisabled      byte = 0x32 // name subject -> Disabled
	rangeSecret        byte = 0x33 // name subject, name id -> Secret
)

// accessFeature declares the commands, key ranges and events of access rules and secrets.
var accessFeature = feature{
	commands: []commandSpec{
		command(versionOfAccess, adminOfAny, withChange(accounts.applyPolicy)),
		command(versionOfAccess, accounts.mayIssue, withChange(accounts.issueSecret)),
		command(versionOfAccess, accounts.mayRevoke, withChange(accounts.revokeSecret)),
		command(versionOfAccess, accounts.mayDisable, withChange(accounts.disableSubject)),
		command(versionOfAccess, nodesOnly, withChange(accounts.notePassword)),
		command(versionOfAccess, nodesOnly, withChange(accounts.noteUses)),
	},
	ranges: []keyRange{
		{rangePolicyHistory, "policy history", restoreNewest},
		{rangePolicy, "policy", restoreNewest},
		{rangeDisabled, "disabled", restoreNewest},
		{rangeSecret, "secret", restoreNewest},
	},
	actions: actionNames{
		metav1.Action_ACTION_APPLY_POLICY:    "policy.apply",
		metav1.Action_ACTION_ISSUE_SECRET:    "secret.issue",
		metav1.Action_ACTION_REVOKE_SECRET:   "secret.revoke",
		metav1.Action_ACTION_DISABLE_SUBJECT: "account.disable",
		metav1.Action_ACTION_ENABLE_SUBJECT:  "account.enable",
		metav1.Action_ACTION_CREATE_ROBOT:    "robot.create",
		metav1.Action_ACTION_REMOVE_ROBOT:    "robot.remove",
	},
}

// The history of the policy keeps so many revisions, and so many bytes, at most.
const (
	policiesKept    = 1000
	policyBytesKept = 64 << 20
)

// Access answers who may do what at one index, to a View and to Apply alike (META-8). It is valid as long as its View.
type Access struct {
	r     *rows
	rules *policy.Rules
	// now is what the ends of pins are compared with.
	now    int64
	system *metav1.System
}

// Access is the view's rules and secrets.
func (v *View) Access() Access { return Access{&v.rows, v.rules, v.now(), v.system} }

func (t *change) access() Access { return Access{&t.rows, t.rules, t.now(), t.system} }

// Rules are the newest revision of the policy, compiled. They may be kept.
func (a Access) Rules() *policy.Rules { return a.rules }

// HasRules says whether a policy was ever applied to this state.
func (s *State) HasRules() bool { return s.now.Load().rules.Policy().GetRevision() > 0 }

// loadRules compiles the policy that rows hold.
func loadRules(r *rows) *policy.Rules {
	var history metav1.PolicyHistory
	r.read(oneRow(nil, rangePolicyHistory), &history)
	p, err := Access{r: r}.Policy(history.GetNewest())
	if err != nil {
		r.fail(&kv.Error{Op: "read the access rules", Err: err})
	}
	return policy.Compile(p)
}

// Policy looks up a revision; one that is no longer kept is unknown.
func (a Access) Policy(revision uint64) (*metav1.Policy, error) {
	if revision == 0 {
		return policy.Initial(), a.r.err
	}
	row := &metav1.Policy{}
	if !a.r.read(indexKey(nil, rangePolicy, revision), row) && a.r.err == nil {
		return nil, unknown(metav1.Noun_NOUN_POLICY, "revision %d of the access rules: not found", revision)
	}
	return row, a.r.err
}

// Judge answers nil if the identity's login still counts and rules allow all that is asked. Else it refuses as
// KIND_UNAUTHENTICATED or KIND_DENIED, whether or not the repository exists.
func (a Access) Judge(id policy.Identity, asked ...policy.Access) error {
	_, err := a.Grant(id, asked...)
	return err
}

// Grant is Judge, and names the rule that allows the last of what is asked.
func (a Access) Grant(id policy.Identity, asked ...policy.Access) (rule string, err error) {
	rights, err := a.Rights(id)
	if err != nil {
		return "", err
	}
	for _, access := range asked {
		var ok bool
		if rule, ok = rights.Grant(access, ""); !ok {
			return "", refused(rights, rights.Judge(access, ""))
		}
	}
	return rule, nil
}

// refused gives an error of package policy its kind. Who has not logged in is asked to.
func refused(rights policy.Rights, err error) error {
	var denied *policy.DeniedError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &denied):
		return invalid(metav1.Noun_NOUN_POLICY, "%v", err)
	case denied.Protected:
		return &Error{Kind: metav1.Kind_KIND_IMMUTABLE, Noun: metav1.Noun_NOUN_TAG, Message: err.Error(), Names: []string{denied.Rule, denied.Tag}}
	}
	refusal := &Error{Kind: metav1.Kind_KIND_DENIED, Noun: metav1.Noun_NOUN_POLICY, Message: err.Error(), Names: []string{denied.Rule, denied.Tag}}
	if rights.Subject() == policy.Anonymous {
		refusal.Kind, refusal.Message = metav1.Kind_KIND_UNAUTHENTICATED, "authentication required: "+refusal.Message
	}
	return refusal
}

// Repositories is View.Repositories for one caller: it reads only the ranges of names that their patterns begin with.
func (a Access) Repositories(rights policy.Rights, after string, n int) (names []string, more bool, err error) {
	last := afterName(oneRow(nil, rangeRepository), after)
	for _, begin := range beginnings(rights.Listed()) {
		prefix, low := append(oneRow(nil, rangeRepository), begin...), last
		if !bytes.HasPrefix(last, prefix) {
			if bytes.Compare(last, prefix) > 0 {
				continue
			}
			low = nil
		}
		page, more, err := list(a.r, prefix, low, n-len(names), func(rest, value []byte) (string, bool) {
			var row metav1.Repository
			name := strings.TrimSuffix(begin+string(rest), "\x00")
			return name, rights.Allows(policy.List, name) && a.r.decode(rest, value, &row) && !row.GetDeleting()
		})
		if names = append(names, page...); more || err != nil {
			return names, more, err
		}
	}
	return names, false, a.r.err
}

// beginnings are what the keys of all names that match begin with, in order; none begins with another.
func beginnings(patterns []string) (out []string) {
	for i, p := range patterns {
		patterns[i], _, _ = strings.Cut(p+"\x00", "*")
	}
	slices.Sort(patterns)
	for _, p := range patterns {
		if len(out) == 0 || !strings.HasPrefix(p, out[len(out)-1]) {
			out = append(out, p)
		}
	}
	return out
}

// Preview answers the policy as the command would leave it, or the refusal that it would get. The revision is the one before.
func (a Access) Preview(rights policy.Rights, c *metav1.ApplyPolicy) (*metav1.Policy, error) {
	if now := a.rules.Policy(); c.GetRevision() != now.GetRevision() && rights.Allows(policy.Administer, "") {
		return nil, conflict(metav1.Noun_NOUN_POLICY, "the access rules have changed to revision %d since revision %d: preview the changes again",
			now.GetRevision(), c.GetRevision())
	}
	next, err := rights.Apply(c)
	if err == nil && policy.NamesElsewhere(next) {
		err = a.Elsewhere()
	}
	if err == nil && policy.HasExceptions(next) {
		if err := needsVersion(versionOfSafeguards, a.system); err != nil {
			return nil, err
		}
	}
	return next, refused(rights, err)
}

// applyPolicy makes the next revision, which the next command is judged by. The result counts the revisions that it made.
func (t accounts) applyPolicy(c *metav1.ApplyPolicy) (*metav1.Result, error) {
	next, err := t.access().Preview(t.rights, c)
	for _, rule := range c.GetPolicy().GetRules() {
		if c.GetRevision() == t.rules.Policy().GetRevision() {
			err = cmp.Or(t.knownRole(metav1.Noun_NOUN_POLICY, rule.GetRole()), err)
		}
	}
	if err != nil {
		return nil, err
	}
	if proto.Equal(next, t.rules.Policy()) {
		return counted(0, false), nil
	}
	next.Revision, next.Applied = next.GetRevision()+1, t.stamp()
	t.keepPolicy(next)
	t.noteRobots(metav1.Action_ACTION_CREATE_ROBOT, next, t.rules.Policy())
	t.noteRobots(metav1.Action_ACTION_REMOVE_ROBOT, t.rules.Policy(), next)
	t.rules = policy.Compile(next)
	for _, name := range c.GetForgetRobots() {
		t.forget(policy.KindRobot + name)
	}
	t.event(&metav1.Event{Action: metav1.Action_ACTION_APPLY_POLICY, Subject: fmt.Sprint(next.GetRevision())})
	return counted(1, false), nil
}

// knownRole refuses a role that is newer than the cluster's version, as a node does that does not know it (META-7).
func (t accounts) knownRole(noun metav1.Noun, role string) error {
	if role != "pinner" || t.remembers() {
		return nil
	}
	return invalid(noun, "role %s: %v", role, noHistory(t.system))
}

// noteRobots writes an event for each robot that one policy has and the other lacks.
func (t accounts) noteRobots(action metav1.Action, has, lacks *metav1.Policy) {
	both := map[string]bool{}
	for _, robot := range lacks.GetRobots() {
		both[robot.GetName()] = true
	}
	for _, robot := range has.GetRobots() {
		if !both[robot.GetName()] {
			t.event(&metav1.Event{Action: action, Subject: policy.KindRobot + robot.GetName()})
		}
	}
}

// keepPolicy adds a revision to the history, and forgets the oldest beyond its bounds.
func (t accounts) keepPolicy(p *metav1.Policy) {
	history := &metav1.PolicyHistory{Oldest: p.GetRevision()}
	t.read(oneRow(nil, rangePolicyHistory), history)
	t.put(indexKey(nil, rangePolicy, p.GetRevision()), p)
	history.Newest = p.GetRevision()
	history.Bytes += int64(proto.Size(p))
	for history.Oldest < history.Newest && (history.Newest-history.Oldest >= policiesKept || history.Bytes > policyBytesKept) {
		var oldest metav1.Policy
		t.read(indexKey(nil, rangePolicy, history.Oldest), &oldest)
		t.del(indexKey(nil, rangePolicy, history.Oldest))
		history.Bytes -= int64(proto.Size(&oldest))
		history.Oldest++
	}
	t.put(oneRow(nil, rangePolicyHistory), history)
}
