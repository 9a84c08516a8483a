package admin

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const selfLockoutWarning = "you have locked yourself out: another admin can enable you again, or use the admin socket of a node"

// offboardingEvents has the audit actions of failed calls.
var offboardingEvents = map[adminv1.OffboardAction]metav1.Action{
	adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE:       metav1.Action_ACTION_DISABLE_SUBJECT,
	adminv1.OffboardAction_OFFBOARD_ACTION_DELETE:        metav1.Action_ACTION_FORGET_ACCOUNT,
	adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER: metav1.Action_ACTION_REMOVE_MEMBER,
}

// offboardingVerbs has the commands of the actions that change a user.
var offboardingVerbs = map[adminv1.OffboardAction]string{
	adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE: "disable",
	adminv1.OffboardAction_OFFBOARD_ACTION_DELETE:  "delete",
}

// changeSubject returns the commands of the request's action, and sets o.after.
func (o *offboarding) changeSubject() (commands []*metav1.Command, err error) {
	o.warn(o.logins.tokenServerWarnings()...)
	switch o.req.GetAction() {
	case adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER:
		return o.removeMember()
	case adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE:
		return o.endUser(o.disable)
	case adminv1.OffboardAction_OFFBOARD_ACTION_DELETE:
		return o.endUser(o.delete)
	}
	o.after = o.Access()
	return nil, nil
}

func (o *offboarding) removeMember() (_ []*metav1.Command, err error) {
	o.subject = o.ownRobot(o.project, o.subject)
	removal := &metav1.SetProjectMember{Project: o.project, Subject: o.subject, Force: o.req.GetForce()}
	command := &metav1.Command{Kind: &metav1.Command_SetProjectMember{SetProjectMember: removal}}
	if o.after, err = o.suppose(command); err != nil {
		return nil, err
	}
	if !removal.GetForce() && o.known.losesLastAdmin(o.rules(), o.after.Rules(), o.project) {
		return nil, meta.LastAdminError(o.project, o.subject)
	}
	rights := o.after.Rules().For(o.simulateLogin(o.known, o.subject), nil)
	if left := allNames(slices.Collect(rights.Rules(policy.ProjectPattern(o.project)))); len(left) > 0 {
		o.warn(o.subject + " still has access through these rules: " + joinFirst(distinct(left)))
	}
	return []*metav1.Command{command}, nil
}

// endUser does what disabling and deleting have in common.
func (o *offboarding) endUser(action func() ([]*metav1.Command, error)) ([]*metav1.Command, error) {
	if err := o.checkNameCase(o.logins, o.subject); err != nil {
		return nil, err
	}
	commands, err := action()
	if err != nil {
		return nil, err
	}
	if o.after, err = o.suppose(commands...); err != nil {
		return nil, err
	}
	o.warn(o.known.soleAdminWarnings(o.subject)...)
	o.warn(o.known.unattributedTrustWarnings()...)
	next, err := readAccounts(o.after, nil)
	o.out.EndedTokens = int32(len(o.known.validSecrets(o.subject)) - len(next.validSecrets(o.subject)))
	o.out.EndedSessions = int32(len(o.known.validSessions(o.subject)) - len(next.validSessions(o.subject)))
	return commands, err
}

func (o *offboarding) disable() ([]*metav1.Command, error) {
	if !strings.HasPrefix(o.subject, policy.KindUser) {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "subject", "got %s, expected user:NAME", o.subject)
	}
	o.warn(o.logins.warnings()...)
	if o.subject == o.id.Subject && !o.req.GetDryRun() {
		o.warn(selfLockoutWarning)
	}
	o.warn(o.known.unknownUserWarnings(o.subject)...)
	return []*metav1.Command{disabling(o.subject, true)}, nil
}

func disabling(subject string, disabled bool) *metav1.Command {
	c := &metav1.DisableSubject{Subject: subject, Disabled: disabled}
	return &metav1.Command{Kind: &metav1.Command_DisableSubject{DisableSubject: c}}
}

// delete keeps the roles of an external user by default, because deleting the account is also how the same person moves to
// another identity provider.
func (o *offboarding) delete() ([]*metav1.Command, error) {
	user, hasAccount := o.subject, o.Access().Account(o.subject) != nil
	removeRoles := &metav1.Command{Kind: &metav1.Command_RemoveRoles{RemoveRoles: &metav1.RemoveRoles{Subject: user}}}
	forget := &metav1.Command{Kind: &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Subject: user}}}
	roles := joinFirst(o.entriesNaming(user))
	var deletion *metav1.Command
	switch {
	case o.Access().User(user) != nil:
		deletion = &metav1.Command{Kind: &metav1.Command_DeleteUser{DeleteUser: &metav1.DeleteUser{Subject: user}}}
	case o.logins.inHtpasswd(user) && (o.req.GetRemoveRoles() || !hasAccount):
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET,
			"%s: is in the htpasswd file: disable the user, or first remove the line on every node", user)
	case !o.req.GetRemoveRoles() && !hasAccount && roles != "":
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET,
			"%s: is not a local user, and has not logged in by LDAP or OIDC, so only the roles can be removed", user).See("remove_roles")
	case !o.req.GetRemoveRoles() && (hasAccount || !o.req.GetRevoke()):
		if roles != "" {
			o.warn("the next user of this name gets its roles (`pontoon user delete NAME --remove-roles` removes them): " + roles)
		}
		return []*metav1.Command{forget}, nil
	case hasAccount:
		deletion = forget
	default:
		deletion = revocation(user, "")
	}
	if user == o.id.Subject {
		return nil, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_SECRET, "you cannot delete your own account: ask another admin")
	}
	if roles != "" {
		o.warn("entries that lose " + user + " (remove the name from your files too, or the next apply adds it again): " + roles)
	}
	return append([]*metav1.Command{deletion, removeRoles}, o.keepDisabled()...), nil
}

// keepDisabled returns the command that disables the name of a deleted local user again, if the person could otherwise log in
// through an identity provider.
func (o *offboarding) keepDisabled() []*metav1.Command {
	if o.Access().User(o.subject) == nil || !o.known.isDisabled(o.subject) {
		return nil
	}
	mayBeOIDC := len(o.logins.sources) > 0 && strings.Contains(o.subject, "@")
	if !mayBeOIDC && !slices.Contains(o.logins.sources, policy.SourceLDAP) {
		o.warn("the name " + o.subject + " is no longer disabled after the deletion")
		return nil
	}
	o.warn("the name " + o.subject + " stays disabled until you run `pontoon user enable NAME`")
	return []*metav1.Command{disabling(o.subject, true)}
}

// entriesNaming describes the projects, groups, rules and protections that name a user.
func (v callerView) entriesNaming(user string) (entries []string) {
	add := func(label string, names []string) {
		for _, name := range names {
			entries = append(entries, label+" "+name)
		}
	}
	p := v.rules().Policy()
	add("project", v.rules().ProjectsNaming(user))
	add("group", namesOf(p.GetGroups(), func(g *metav1.Group) bool { return slices.Contains(g.GetMembers(), user) }))
	add("rule", namesOf(p.GetRules(), func(r *metav1.Rule) bool { return slices.Contains(r.GetWho(), user) }))
	add("protection", namesOf(p.GetProtections(), func(p *metav1.Protection) bool {
		return slices.Contains(p.GetMove(), user) || slices.Contains(p.GetDelete(), user)
	}))
	return entries
}
