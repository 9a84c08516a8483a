package meta

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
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
		command(version5, adminOfAny, withChange(accounts.applyPolicy)),
		command(version5, accounts.mayIssue, withChange(accounts.issueSecret)),
		command(version5, accounts.mayRevoke, withChange(accounts.revokeSecret)),
		command(version5, accounts.mayDisable, withChange(accounts.disableSubject)),
		command(version5, nodesOnly, withChange(accounts.notePassword)),
		command(version5, nodesOnly, withChange(accounts.noteUses)),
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

// Limits of the access policy's history: the number of revisions and their total size in bytes.
const (
	policiesKept    = 1000
	policyBytesKept = 64 << 20
)

// Access authenticates and authorizes callers against the state at one index. Views and Apply both use it (META-8). It is
// valid until its View is closed.
type Access struct {
	r     *rows
	rules *policy.Rules
	// now is the time against which pin deadlines are compared.
	now int64
	// wall is the wall time of the last or current log entry.
	wall   int64
	system *metav1.System
}

// Access returns the access rules and secrets of the view.
func (v *View) Access() Access { return Access{&v.rows, v.rules, v.now(), v.WallTime(), v.system} }

func (t *change) access() Access { return Access{&t.rows, t.rules, t.now(), t.wall, t.system} }

// Rules returns the compiled newest revision of the access policy, with all projects. The result may outlive the View.
func (a Access) Rules() *policy.Rules { return a.rules }

// HasRules reports whether an access policy has ever been applied to this state.
func (s *State) HasRules() bool { return s.latest.Load().rules.Policy().GetRevision() > 0 }

// loadRules reads and compiles the newest access policy and all projects.
func loadRules(r *rows) *policy.Rules {
	var history metav1.PolicyHistory
	r.read(prefixKey(nil, rangePolicyHistory), &history)
	p, err := Access{r: r}.Policy(history.GetNewest())
	if err != nil {
		r.fail(&kv.Error{Op: "read the access rules", Err: err})
	}
	return policy.Compile(p).WithProjects(loadProjects(r))
}

// Policy returns a revision of the access policy, or KIND_UNKNOWN if it is no longer stored.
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

// Judge returns nil if the identity's login is still valid and the rules allow every requested access. Otherwise it
// returns KIND_UNAUTHENTICATED or KIND_DENIED, whether or not the repository exists. A pull by an alias follows the rules of
// the new name.
func (a Access) Judge(id policy.Identity, requested ...policy.Access) error {
	_, err := a.Grant(id, requested...)
	return err
}

// Grant is like Judge, and also returns the name of the rule that allows the last requested access.
func (a Access) Grant(id policy.Identity, requested ...policy.Access) (rule string, err error) {
	rights, err := a.Rights(id)
	if err != nil {
		return "", err
	}
	for _, access := range requested {
		if rule, err = a.grant(rights, access); err != nil {
			return "", fromPolicyError(rights, err)
		}
	}
	return rule, nil
}

// fromPolicyError converts an error of package policy to an *Error. A denial of an anonymous caller becomes a request to
// log in.
func fromPolicyError(rights policy.Rights, err error) error {
	var denied *policy.DeniedError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &denied):
		return invalid(metav1.Noun_NOUN_POLICY, "%w", err)
	case denied.Protected:
		return &Error{
			Kind:    metav1.Kind_KIND_IMMUTABLE,
			Noun:    metav1.Noun_NOUN_TAG,
			Message: err.Error(),
			Names:   []string{denied.Rule, denied.Tag},
		}
	}
	kind := metav1.Kind_KIND_DENIED
	if rights.Subject() == policy.Anonymous {
		kind, err = metav1.Kind_KIND_UNAUTHENTICATED, field.Prefixf("", unauthenticatedPrefix, "%w", err)
	}
	rejection := Refuse(kind, metav1.Noun_NOUN_POLICY, "%w", err)
	rejection.Names = []string{denied.Rule, denied.Tag}
	return rejection
}

// Repositories is like View.Repositories, but lists only repositories that the caller may list. It scans only the key
// ranges that the caller's patterns can match.
func (a Access) Repositories(rights policy.Rights, after string, n int) (names []string, more bool, err error) {
	last := afterName(prefixKey(nil, rangeRepository), after)
	for _, begin := range patternPrefixes(rights.Listed()) {
		prefix, low := append(prefixKey(nil, rangeRepository), begin...), last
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
		names = append(names, page...)
		if more || err != nil {
			return names, more, err
		}
	}
	return names, false, a.r.err
}

// patternPrefixes returns the sorted key prefixes that cover all names matching the patterns. No result is a prefix of
// another. It modifies patterns.
func patternPrefixes(patterns []string) (out []string) {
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

// Preview returns the policy that the command would produce, or the error that would reject it. The returned policy still
// has the current revision number.
func (a Access) Preview(rights policy.Rights, c *metav1.ApplyPolicy) (*metav1.Policy, error) {
	if current := a.rules.Policy(); c.GetRevision() != current.GetRevision() && rights.Allows(policy.Administer, "") {
		return nil, conflict(metav1.Noun_NOUN_POLICY,
			"the access rules have changed to revision %d since revision %d: preview the changes again",
			current.GetRevision(), c.GetRevision())
	}
	next, err := rights.Apply(c)
	if err == nil && policy.NamesElsewhere(next) {
		err = a.Elsewhere()
	}
	if err == nil && policy.HasExceptions(next) {
		if err := needsVersion(version10, a.system); err != nil {
			return nil, err
		}
	}
	return next, fromPolicyError(rights, err)
}

// applyPolicy stores a new revision of the access policy, which takes effect with the next command. The result's count is
// 1, or 0 if nothing changed.
func (t accounts) applyPolicy(c *metav1.ApplyPolicy) (*metav1.Result, error) {
	next, err := t.tx.access().Preview(t.tx.rights, c)
	for _, rule := range c.GetPolicy().GetRules() {
		if c.GetRevision() == t.tx.rules.Policy().GetRevision() {
			err = cmp.Or(t.checkRoleVersion(metav1.Noun_NOUN_POLICY, rule.GetRole()), err)
		}
	}
	if err != nil {
		return nil, err
	}
	if proto.Equal(next, t.tx.rules.Policy()) {
		return countResult(0, false), nil
	}
	t.emitRobotEvents(metav1.Action_ACTION_CREATE_ROBOT, next, t.tx.rules.Policy())
	t.emitRobotEvents(metav1.Action_ACTION_REMOVE_ROBOT, t.tx.rules.Policy(), next)
	t.tx.recordDelegated(next)
	t.commitPolicy(next)
	for _, name := range c.GetForgetRobots() {
		t.purgeSubject(policy.KindRobot + name)
	}
	t.emitPolicyEvent()
	return countResult(1, false), nil
}

// commitPolicy makes next, which still has the current revision number, the next revision.
func (t accounts) commitPolicy(next *metav1.Policy) {
	next.Revision, next.Applied = next.GetRevision()+1, t.tx.stamp()
	t.tx.noteRevocation(narrowsAccess(t.tx.rules.Policy(), next))
	t.storePolicy(next)
	t.tx.rules = t.tx.rules.WithPolicy(next)
}

func (t accounts) emitPolicyEvent() {
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_APPLY_POLICY, Subject: fmt.Sprint(t.tx.rules.Policy().GetRevision())})
}

// checkRoleVersion rejects a role that is newer than the cluster version, as a node of an older release would (META-7).
func (t accounts) checkRoleVersion(noun metav1.Noun, role string) error {
	if role != "pinner" || t.tx.hasHistory() {
		return nil
	}
	return invalid(noun, "role %s: %v", role, needsHistory(t.tx.system))
}

// emitRobotEvents writes an event for each robot that is in the policy from but not in the policy other.
func (t accounts) emitRobotEvents(action metav1.Action, from, other *metav1.Policy) {
	inOther := map[string]bool{}
	for _, robot := range other.GetRobots() {
		inOther[robot.GetName()] = true
	}
	for _, robot := range from.GetRobots() {
		if !inOther[robot.GetName()] {
			t.tx.event(&metav1.Event{Action: action, Subject: policy.KindRobot + robot.GetName()})
		}
	}
}

// storePolicy adds a revision to the history and deletes the oldest revisions that exceed its limits.
func (t accounts) storePolicy(p *metav1.Policy) {
	history := &metav1.PolicyHistory{Oldest: p.GetRevision()}
	t.tx.read(prefixKey(nil, rangePolicyHistory), history)
	t.tx.put(indexKey(nil, rangePolicy, p.GetRevision()), p)
	history.Newest = p.GetRevision()
	history.Bytes += int64(proto.Size(p))
	for history.Oldest < history.Newest && (history.Newest-history.Oldest >= policiesKept || history.Bytes > policyBytesKept) {
		var oldest metav1.Policy
		t.tx.read(indexKey(nil, rangePolicy, history.Oldest), &oldest)
		t.tx.del(indexKey(nil, rangePolicy, history.Oldest))
		history.Bytes -= int64(proto.Size(&oldest))
		history.Oldest++
	}
	t.tx.put(prefixKey(nil, rangePolicyHistory), history)
}
