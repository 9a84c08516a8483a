package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Values of Dependent.kind and Dependent.state.
const (
	dependentMirror, dependentWebhook                = "mirror", "webhook"
	dependentSecret, dependentTrust, dependentRemote = "secret", "trust", "remote"
	dependentLink, dependentUser                     = "link", "user"

	dependentActive, dependentStopped     = "active", "stopped"
	dependentHandedOver, dependentRevoked = "handed_over", "revoked"
)

// dependent is an object that depends on a subject who leaves.
type dependent struct {
	*adminv1.Dependent
	// admins are the patterns that a caller must administer to hand the object over or to revoke it. Without any, nobody can.
	admins []string
	// automation is set for a mirror or webhook, and trust for a mapping.
	automation *metav1.AutomationName
	trust      *metav1.Trust
	// revokedRemote is a remote in which the secrets that the subject stored are revoked.
	revokedRemote *metav1.Remote
}

// departure finds the objects that depend on a subject, as far as the caller may see them.
type departure struct {
	callerView
	logins  loginMethods
	subject string
	// project limits the search if it is not empty.
	project string
	// after is the state after the change of the subject.
	after meta.Access
	// held has the credentials of each robot that the subject may have used. dependents sets it.
	held map[string][]*metav1.Secret
}

// leaves reports whether a subject is the one that leaves, or is an admin of the project only through the group that leaves.
func (d departure) leaves(subject string) bool {
	if subject == d.subject || subject == "" || d.project == "" {
		return subject == d.subject
	}
	id, pattern := d.simulateLogin(accounts{loginMethods: d.logins, state: d.Access()}, subject), policy.ProjectPattern(d.project)
	return d.rules().For(id, nil).Allows(policy.Administer, pattern) && !d.after.Rules().For(id, nil).Allows(policy.Administer, pattern)
}

// dependents returns the mirrors and webhooks in their state after the change, followed by the credentials.
func (d departure) dependents() (out []dependent, err error) {
	d.held = map[string][]*metav1.Secret{}
	credentials, err := d.robotCredentials()
	if err != nil {
		return nil, err
	}
	robots := map[string]bool{}
	for _, c := range credentials {
		robots[policy.KindRobot+c.GetName()] = true
	}
	all, err := d.visibleAutomations(d.project)
	for _, x := range all {
		switch creator, author := x.Creator.GetSubject(), x.Creator.GetAuthor(); {
		case d.leaves(creator), d.project != "" && d.logins.stops(d.Access(), d.after, x):
			out = append(out, d.logins.describeAutomation(d.after, x))
		case d.leaves(author), robots[creator], robots[author]: // the subject may have chosen the target, but is not responsible
			out = append(out, d.logins.describeAutomation(d.after, x))
			out[len(out)-1].admins = nil
		}
	}
	remotes, remotesErr := d.remoteCredentials()
	users, usersErr := d.userCredentials()
	return slices.Concat(out, credentials, remotes, users), cmp.Or(err, remotesErr, usersErr)
}

// remoteCredentials returns the remotes with a login that the subject supplied.
func (d departure) remoteCredentials() (out []dependent, err error) {
	all, err := d.Remotes()
	for _, r := range all {
		name, author := r.GetName(), d.involvedActor(meta.RemoteIssuers(r)...)
		inScope := d.project == "" || policy.InProject(d.project, name)
		if author != "" && inScope && d.rights.Allows(policy.Review, meta.RemoteOwners(name)) {
			shown := &adminv1.Dependent{Kind: dependentRemote, Name: name, Detail: r.GetUrl(), Owner: author, State: dependentActive}
			revoked := meta.RevokeRemoteLogin(r, func(issuer *metav1.Stamp) bool { return d.leavingActor(issuer) != "" })
			out = append(out, dependent{Dependent: shown, revokedRemote: revoked})
			if d.leaves(author) {
				out[len(out)-1].admins = []string{meta.RemoteOwners(name)}
			}
		}
	}
	return out, err
}

// userCredentials returns the unused links that the subject may have issued, and the other local users whom the subject created or reset.
// Such a user cannot be revoked, because nothing shows whether the subject or the rightful holder has used the link.
func (d departure) userCredentials() (out []dependent, err error) {
	if d.project != "" || !d.rights.Allows(policy.Review, policy.Everything) {
		return nil, nil
	}
	access, now := d.Access(), time.Now().UnixNano()
	err = access.EachUser(func(subject string, u *metav1.User) bool {
		issuer := d.involvedActor(u.GetIssued(), u.GetCreated())
		hasLink := access.PasswordLink(subject).GetExpires() > now
		unknownIssuer := hasLink && u.GetIssued() == nil // Command versions below 12 record none.
		if (issuer == "" && !unknownIssuer) || subject == d.subject {
			return true
		}
		shown := &adminv1.Dependent{
			Kind: dependentUser, Name: strings.TrimPrefix(subject, policy.KindUser), Detail: u.GetEmail(),
			Owner: issuer, State: dependentActive,
		}
		switch {
		case unknownIssuer:
			shown.Kind = dependentLink
			out = append(out, dependent{Dependent: shown})
		case hasLink && d.leavingActor(u.GetIssued()) != "": // The link of a disabled user works once the user is enabled.
			shown.Kind = dependentLink
			out = append(out, dependent{Dependent: shown, admins: []string{policy.Everything}})
		case !access.IsDisabled(subject):
			out = append(out, dependent{Dependent: shown})
		}
		return true
	})
	return out, err
}

// leavingActor returns the first actor of the changes that leaves, or "" if none does.
func (d departure) leavingActor(changes ...*metav1.Stamp) string {
	for _, change := range changes {
		actor := d.Access().ActorNow(change) // ActorNow does not know the new users of the htpasswd file
		if d.leaves(actor) && (!d.Access().ActorDeleted(change) || !d.logins.inHtpasswd(actor)) {
			return actor
		}
	}
	return ""
}

// demotionWarnings describes the dependents if the subject is a member who loses the admin role.
func (d departure) demotionWarnings() ([]string, error) {
	isAdmin := func(rules *policy.Rules) bool {
		return slices.ContainsFunc(rules.Project(d.project).GetMembers(), func(m *metav1.ProjectMember) bool {
			return m.GetSubject() == d.subject && policy.RoleHas(m.GetRole(), policy.Administer)
		})
	}
	if !isAdmin(d.rules()) || isAdmin(d.after.Rules()) {
		return nil, nil
	}
	all, err := d.dependents()
	return dependentWarnings(d.subject, all), err
}

// visibleAutomations returns the mirrors and webhooks that the caller may see, in one project or in all.
func (v callerView) visibleAutomations(project string) ([]meta.Automation, error) {
	all, err := v.Automations(project)
	return filter(all, func(x meta.Automation) bool { return v.rights.Allows(policy.Review, x.Repositories) }), err
}

// stopReason returns why a mirror or webhook cannot run with its creator's permissions, or "" if it can.
func (l loginMethods) stopReason(state meta.Access, x meta.Automation) string {
	var sources func() []string
	if l.providers != nil {
		sources = l.providers.Sources
	}
	if err := cmp.Or(state.CheckCreator(x), meta.CheckCreatorLogin(x.Creator, l.inHtpasswd, sources)); err != nil {
		_, reason := field.Split(err)
		return reason
	}
	return ""
}

// stops reports whether a mirror or webhook of the state before can run there, and still exists but cannot run in the state after.
func (l loginMethods) stops(before, after meta.Access, x meta.Automation) bool {
	next, exists := after.Automation(x.Kind, x.Name)
	return exists && l.stopReason(after, next) != "" && l.stopReason(before, x) == ""
}

// describeAutomation describes a mirror or webhook of an earlier state as it is in the given state.
func (l loginMethods) describeAutomation(state meta.Access, x meta.Automation) dependent {
	name := &metav1.AutomationName{Kind: x.Kind, Name: x.Name, Creator: x.Creator.GetSubject()}
	return dependent{Dependent: l.automationState(state, name), admins: x.Admins, automation: name}
}

func (l loginMethods) automationState(state meta.Access, name *metav1.AutomationName) *adminv1.Dependent {
	x, _ := state.Automation(name.GetKind(), name.GetName())
	out := &adminv1.Dependent{
		Kind: dependentWebhook, Name: x.Name, Detail: x.Repositories, Owner: x.Creator.GetSubject(),
		State: dependentActive, Reason: l.stopReason(state, x),
	}
	if x.Kind == metav1.ObjectKind_OBJECT_KIND_MIRROR {
		out.Kind = dependentMirror
	}
	switch {
	case out.GetReason() != "":
		out.State = dependentStopped
	case out.GetOwner() != name.GetCreator():
		out.State = dependentHandedOver
	}
	return out
}

// stopWarnings names the mirrors and webhooks that stop because of a change of permissions. Every call
// that can take permissions away returns these warnings, or those of a departure.
func (v callerView) stopWarnings(l loginMethods, after *meta.View) ([]string, error) {
	all, err := v.visibleAutomations("")
	var stopping []dependent
	for _, x := range all {
		if l.stops(v.Access(), after.Access(), x) {
			stopping = append(stopping, l.describeAutomation(after.Access(), x))
		}
	}
	return dependentWarnings("", stopping), err
}

// previewStops returns the stopWarnings of a command, or the error that would reject it.
func (a *accessService) previewStops(ctx context.Context, v callerView, c *metav1.Command) ([]string, error) {
	c.Envelope = envelope(ctx)
	after, err := v.Suppose(c)
	if err != nil {
		return nil, err
	}
	return v.stopWarnings(a.logins(), after)
}

// dependentWarnings returns one warning for each kind of object that is stopped, or that keeps the access that subject gave it.
func dependentWarnings(subject string, all []dependent) (out []string) {
	report := func(kind, label string, states ...string) {
		var names []string
		for _, d := range all {
			name := d.GetName()
			if d.automation != nil {
				name += " (" + d.GetOwner() + ")"
			}
			if d.GetKind() == kind && slices.Contains(states, d.GetState()) {
				names = append(names, name)
			}
		}
		if len(names) > 0 {
			out = append(out, label+": "+joinFirst(distinct(names)))
		}
	}
	const stop = " that stop without their creator's permissions (`pontoon user hand-over NAME --to ADMIN` keeps them running)"
	report(dependentMirror, "replication rules"+stop, dependentStopped)
	report(dependentWebhook, "webhooks"+stop, dependentStopped)
	report(dependentSecret, "robots with valid secrets that "+subject+" created (`pontoon robot rotate NAME` revokes them)",
		dependentActive, dependentHandedOver)
	report(dependentTrust, "robots that trust ID tokens that "+subject+" configured (see `pontoon access show`)", dependentActive)
	report(dependentMirror, "replication rules that keep running, and whose remote "+subject+" may have chosen", dependentActive)
	report(dependentWebhook, "webhooks that keep running, and whose receiver "+subject+" may have chosen", dependentActive)
	report(dependentRemote, "remotes whose login "+subject+" may know (change it in the other registry)", dependentActive)
	report(dependentRemote, "remotes that stop until they get a different login "+
		"(replace it in the files that you apply, and end the old one in the other registry)", dependentRevoked)
	report(dependentLink, "users with a valid password link that "+subject+" may have seen (`pontoon user reset NAME` replaces it)",
		dependentActive)
	report(dependentUser, "users that "+subject+" created or reset (check that the right person has each account)", dependentActive)
	return out
}
