package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// offboardingService implements OffboardingService.
type offboardingService struct{ *accessService }

// maxSuccessors limits OffboardResponse.successors.
const maxSuccessors = 100

func (s offboardingService) Offboard(ctx context.Context, req *adminv1.OffboardRequest) (*adminv1.OffboardResponse, error) {
	scope, err := offboardingScope(req)
	if err != nil {
		return nil, err
	}
	user, verb := resolvedUser{subject: req.GetSubject()}, offboardingVerbs[req.GetAction()]
	if req.GetAction() != adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER { // a member is a name in a list
		if user, err = s.resolveUser(ctx, user.subject, verb); err != nil {
			return nil, err
		}
	}
	out := &adminv1.OffboardResponse{Warnings: user.warnings}
	var commands []*metav1.Command
	err = viewAsCaller(ctx, s.ledger, scope, func(v callerView) (err error) {
		o := &offboarding{req: req, out: out, envelope: envelope(ctx), resolved: user}
		o.departure = departure{callerView: v, logins: s.logins(), subject: user.subject, project: req.GetProject()}
		if o.known, err = readAccounts(v.Access(), s.logins); err != nil {
			return err
		}
		commands, err = o.plan()
		return err
	})
	if err != nil || req.GetDryRun() || len(commands) == 0 {
		return out, err
	}
	_, err = propose(ctx, s.ledger, atomically(commands))
	if err == nil && user.unrecorded && verb == "disable" {
		_ = s.identities.ReserveName(ctx, user.subject) // each recheck of the directory tries again
	}
	return out, err
}

func (a *accessService) ForgetUser(ctx context.Context, req *adminv1.ForgetUserRequest) (*adminv1.ForgetUserResponse, error) {
	deletion := &adminv1.OffboardRequest{Subject: req.GetSubject(), Action: adminv1.OffboardAction_OFFBOARD_ACTION_DELETE}
	res, err := offboardingService{a}.Offboard(ctx, deletion)
	return &adminv1.ForgetUserResponse{Warnings: res.GetWarnings()}, err
}

// offboardingScope validates a request, and returns the pattern that its caller must administer, or "" if any will do.
func offboardingScope(req *adminv1.OffboardRequest) (pattern string, err error) {
	if req.GetHandOver() != "" {
		if err := checkSubject(userSubject(req.GetHandOver())); err != nil {
			return "", asInvalid(field.Prefixf("hand_over", "", "%w", err))
		}
	}
	if req.GetRemoveRoles() && req.GetAction() != adminv1.OffboardAction_OFFBOARD_ACTION_DELETE {
		return "", invalidField(metav1.Noun_NOUN_POLICY, "remove_roles", "applies only to deleting a user")
	}
	if req.GetProject() != "" {
		pattern = policy.ProjectPattern(req.GetProject())
	}
	switch req.GetAction() {
	case adminv1.OffboardAction_OFFBOARD_ACTION_UNSPECIFIED:
		return pattern, cmp.Or(checkProject(req.GetProject()), checkSubject(req.GetSubject()))
	case adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER:
		if err := policy.CheckProjectName(req.GetProject()); err != nil {
			return "", invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
		}
		return pattern, checkMemberName(req.GetSubject())
	case adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE, adminv1.OffboardAction_OFFBOARD_ACTION_DELETE:
		if pattern != "" {
			return "", invalidField(metav1.Noun_NOUN_PROJECT, "project", "must be empty: a user is disabled or deleted in all projects")
		}
		return policy.Everything, checkSubject(req.GetSubject())
	}
	return "", invalidField(metav1.Noun_NOUN_POLICY, "action", "got %d, expected disable, delete, remove member or none", req.GetAction())
}

func userSubject(name string) string {
	return policy.KindUser + strings.TrimPrefix(name, policy.KindUser)
}

// atomically returns one command with the effect of all commands. A single command is not wrapped, so it needs no newer version.
func atomically(commands []*metav1.Command) *metav1.Command {
	if len(commands) == 1 {
		return &metav1.Command{Kind: commands[0].GetKind()}
	}
	all := &metav1.ChangeObjects{Steps: []*metav1.ObjectStep{{Commands: commands}}}
	return &metav1.Command{Kind: &metav1.Command_ChangeObjects{ChangeObjects: all}}
}

// offboarding plans one call of Offboard.
type offboarding struct {
	departure
	known    accounts
	resolved resolvedUser
	envelope *metav1.Envelope
	req      *adminv1.OffboardRequest
	out      *adminv1.OffboardResponse
}

// suppose returns the state after the commands.
func (o *offboarding) suppose(commands ...*metav1.Command) (meta.Access, error) {
	if len(commands) == 0 {
		return o.Access(), nil
	}
	if err := o.Access().LocalUsers(); err != nil && len(commands) > 1 { // older versions cannot combine these commands either
		return meta.Access{}, err
	}
	command := atomically(commands)
	command.Envelope = o.envelope
	after, err := o.Suppose(command)
	if err != nil {
		return meta.Access{}, err
	}
	return after.Access(), nil
}

// plan returns the commands, and describes their effect in the response.
func (o *offboarding) plan() ([]*metav1.Command, error) {
	change, err := o.changeSubject()
	if err != nil {
		return nil, err
	}
	all, err := o.dependents()
	if err := cmp.Or(err, o.checkName(all)); err != nil {
		return nil, err
	}
	own := filter(all, func(d dependent) bool { return len(d.admins) > 0 && o.rights.Allows(policy.Administer, d.admins...) })
	if len(own) > meta.MaxHandOver && (o.req.GetRevoke() || o.req.GetHandOver() != "") {
		return nil, invalid(metav1.Noun_NOUN_SIZE, "%s has %d objects, and at most %d can change at once: "+
			"first hand over or revoke those of single projects", o.subject, len(own), meta.MaxHandOver)
	}
	revocations := o.revoke(own)
	handOver, err := o.handOver(own)
	if err != nil {
		return nil, err
	}
	commands := slices.Concat(handOver, revocations, change) // the change is last, because callers may remove themselves
	final, err := o.suppose(commands...)
	if meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED && len(revocations) > 0 {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET,
			"nothing was changed, because your own login is among those to revoke: log in as another admin")
	}
	if err != nil {
		return nil, err
	}
	for i, d := range all {
		if d.automation != nil {
			all[i].Dependent = o.logins.automationState(final, d.automation)
		}
		o.out.Dependents = append(o.out.Dependents, all[i].Dependent)
	}
	if !o.req.GetDryRun() {
		o.warn(dependentWarnings(o.subject, all)...)
	}
	return commands, nil
}

func (o *offboarding) warn(warnings ...string) { o.out.Warnings = append(o.out.Warnings, warnings...) }

// revoke returns the commands that revoke the credentials among the objects, if the request asks for that.
func (o *offboarding) revoke(objects []dependent) (commands []*metav1.Command) {
	if !o.req.GetRevoke() {
		return nil
	}
	next := proto.CloneOf(&metav1.Policy{Robots: o.rules().Policy().GetRobots()})
	changesPolicy := false
	for _, d := range objects {
		switch d.GetKind() {
		case dependentSecret:
			d.State = dependentRevoked
			commands = append(commands, revocation(policy.KindRobot+d.GetName(), d.GetDetail()))
		case dependentLink:
			d.State = dependentRevoked
			link := &metav1.RevokeSecret{Subject: policy.KindUser + d.GetName(), Link: true}
			commands = append(commands, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: link}})
		case dependentRemote:
			if d.revokedRemote == nil || o.req.GetHandOver() != "" { // replication rules that are handed over must keep running
				continue
			}
			d.State = dependentRevoked
			put := &metav1.PutRemote{Remote: d.revokedRemote, Revision: d.revokedRemote.GetChanged().GetIndex()}
			commands = append(commands, &metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: put}})
		case dependentTrust:
			d.State, changesPolicy = dependentRevoked, true
			robot, _ := findByName(next.GetRobots(), d.GetName())
			robot.Trust = slices.DeleteFunc(robot.Trust, func(t *metav1.Trust) bool { return proto.Equal(t, d.trust) })
		}
	}
	if changesPolicy {
		apply := &metav1.ApplyPolicy{Revision: o.rules().Policy().GetRevision(), Policy: next, Sections: []string{policy.SectionRobots}}
		commands = append(commands, &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: apply}})
	}
	return commands
}

func revocation(subject, id string) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: &metav1.RevokeSecret{Subject: subject, Id: id}}}
}

// handOver returns the command that hands the remaining objects over or stops them, if the request asks for that.
func (o *offboarding) handOver(objects []dependent) ([]*metav1.Command, error) {
	c := &metav1.HandOver{}
	if o.req.GetHandOver() != "" {
		c.Successor = userSubject(o.req.GetHandOver())
		c.Source = o.known.externalAccount(c.GetSuccessor()).GetSource()
	}
	if c.GetSuccessor() == o.subject {
		return nil, invalidField(metav1.Noun_NOUN_POLICY, "hand_over", "got the user who leaves, expected another admin")
	}
	var patterns []string
	for _, d := range objects {
		switch {
		case d.automation != nil:
			c.Automations = append(c.Automations, d.automation)
		case d.GetKind() != dependentSecret || d.GetState() == dependentRevoked || !o.leaves(d.GetOwner()):
			continue
		case c.GetSuccessor() != "":
			d.State, d.Owner = dependentHandedOver, c.GetSuccessor()
			c.Secrets = append(c.Secrets, &metav1.SecretName{Subject: policy.KindRobot + d.GetName(), Id: d.GetDetail()})
		}
		patterns = append(patterns, d.admins...)
	}
	if o.req.GetRevoke() && o.Access().RecordsIssuers() {
		c.RevokedSubject, c.RevokedRepositories = o.subject, o.administeredScope()
	}
	if len(patterns) == 0 && c.GetRevokedRepositories() == "" {
		return nil, nil
	}
	if o.req.GetDryRun() && len(patterns) > 0 {
		o.out.Successors = o.successors(distinct(patterns))
	}
	if c.GetSuccessor() == "" && !o.req.GetRevoke() {
		return nil, nil
	}
	if pattern := o.notAdministered(c.GetSuccessor(), patterns); c.GetSuccessor() != "" && pattern != "" {
		return nil, meta.SuccessorError(c.GetSuccessor(), pattern)
	}
	return []*metav1.Command{{Kind: &metav1.Command_HandOver{HandOver: c}}}, nil
}

// administeredScope returns the pattern of the request's project or of the registry, or "" if the caller administers only a part.
func (o *offboarding) administeredScope() string {
	scope := policy.Everything
	if o.project != "" {
		scope = policy.ProjectPattern(o.project)
	}
	if !o.rights.Allows(policy.Administer, scope) {
		return ""
	}
	return scope
}

// notAdministered returns the first pattern that a user cannot administer after the change, or "" if there is none. Apply checks
// only the state before the change, and does not know the htpasswd file.
func (o *offboarding) notAdministered(user string, patterns []string) string {
	account := o.known.externalAccount(user)
	creator := &metav1.WebhookMaker{Subject: user, Source: account.GetSource(), Account: account.GetCreated().GetIndex()}
	for _, pattern := range patterns {
		if o.logins.stopReason(o.after, meta.Automation{Creator: creator, Repositories: pattern}) != "" {
			return pattern
		}
	}
	return ""
}

// successors returns the sorted names of the other users who administer all patterns. The caller is never cut off.
func (o *offboarding) successors(patterns []string) (names []string) {
	for _, user := range distinct(append([]string{o.id.Subject}, o.known.knownSubjects()...)) {
		name, isUser := strings.CutPrefix(user, policy.KindUser)
		if isUser && user != o.subject && len(names) < maxSuccessors && o.notAdministered(user, patterns) == "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
