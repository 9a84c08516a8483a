package meta

import (
	"cmp"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ActorOf converts an identity to the form that a command carries, so that Apply can authorize it again.
func ActorOf(id policy.Identity) *metav1.Actor {
	a := &metav1.Actor{
		Name: id.Name, Method: id.Method, Groups: id.Groups, Source: id.Source, Trust: id.Trust, Session: id.Session, Workload: id.Workload,
		Subject: id.Subject, Secret: id.Secret, Issued: id.Issued, Address: id.Address.AsSlice(), Time: id.Time,
	}
	for _, g := range id.Grants {
		a.Grants = append(a.Grants, &metav1.Grant{Repository: g.Repository, Verb: string(g.Verb)})
	}
	return a
}

func identityOf(a *metav1.Actor) policy.Identity {
	address, _ := netip.AddrFromSlice(a.GetAddress())
	id := policy.Identity{
		Name:    a.GetName(),
		Method:  a.GetMethod(),
		Groups:  a.GetGroups(),
		Source:  a.GetSource(),
		Trust:   a.GetTrust(),
		Session: a.GetSession(),
		Subject: a.GetSubject(),
		Secret:  a.GetSecret(),
		Issued:  a.GetIssued(),
		Address: address,
		Time:    a.GetTime(),
	}
	for _, g := range a.GetGrants() {
		id.Grants = append(id.Grants, policy.Access{Repository: g.GetRepository(), Verb: policy.Verb(g.GetVerb())})
	}
	return id
}

// authorize checks the actor's permission for a command. It runs before any check that could reveal what exists (META-8).
func (t accounts) authorize(cmd boundCommand) (err error) {
	var id policy.Identity
	if t.tx.system.GetVersion() >= version5 { // below this version, nodes that ignore subjects apply the same log
		id = identityOf(t.tx.env.GetActor())
	}
	if t.tx.rights, err = t.tx.access().Rights(id); err != nil || id.Subject == "" {
		return err
	}
	return fromPolicyError(t.tx.rights, cmd.authorize(t, cmd.body))
}

// nodesOnly is the permission of a command that no client may send.
func nodesOnly[M proto.Message](accounts, M) error {
	return &policy.DeniedError{Message: "only a node can send this command"}
}

// adminOfAll requires an admin of all repositories.
func adminOfAll[M proto.Message](t accounts, _ M) error {
	return t.may(policy.Administer, policy.Everything)
}

// adminOfAny requires an admin of at least one repository. The handler must authorize each object that it changes.
func adminOfAny[M proto.Message](t accounts, _ M) error { return t.may(policy.Administer, "") }

// adminOfRepository requires an admin of the command's repository.
func adminOfRepository[M repositoryMessage](t accounts, c M) error {
	return t.may(policy.Administer, c.GetRepository())
}

// adminOfRepositories requires an admin of the command's repository pattern.
func adminOfRepositories[M interface{ GetRepositories() string }](t accounts, c M) error {
	return t.may(policy.Administer, c.GetRepositories())
}

// mayPush requires push permission on the command's repository.
func mayPush[M repositoryMessage](t accounts, c M) error {
	return t.may(policy.Push, c.GetRepository())
}

// mayDelete requires delete permission on the command's repository.
func mayDelete[M repositoryMessage](t accounts, c M) error {
	return t.may(policy.Delete, c.GetRepository())
}

// copyMessage is the message of a command that copies from one repository to another.
type copyMessage interface {
	repositoryMessage
	GetFrom() string
}

// mayCopy requires push permission on the target and pull permission on the source.
func mayCopy[M copyMessage](t accounts, c M) error {
	return cmp.Or(t.may(policy.Push, c.GetRepository()), t.may(policy.Pull, c.GetFrom()))
}

// deleteVerb returns the permission that a deletion needs. Only an admin may bypass the trash.
func (t accounts) deleteVerb(permanent bool) policy.Verb {
	if permanent && t.tx.hasHistory() {
		return policy.Administer
	}
	return policy.Delete
}

// may authorizes a verb on a repository and on the given tags. It skips fallback tags, which Guard authorizes by the tags
// of their subject.
func (t accounts) may(verb policy.Verb, repository string, tags ...string) error {
	access := policy.Access{Repository: repository, Verb: verb}
	err := t.tx.rights.Judge(access, "")
	for _, tag := range tags {
		if err == nil && SubjectOfTag(tag) == "" {
			err = t.tx.rights.Judge(access, tag)
		}
	}
	return err
}

// mayManage requires an admin of all the patterns. Its error is the same whether or not the subject exists.
func (t accounts) mayManage(subject string, patterns []string) error {
	if t.tx.rights.Allows(policy.Administer, patterns...) {
		return nil
	}
	return &policy.DeniedError{Message: t.tx.rights.Subject() + " may not manage " + clip(subject) +
		": that requires an admin of **, or for a robot an admin of both its original and its current permissions"}
}

// isInteractiveLogin reports whether the actor is the given user and logged in with a password or with a session obtained
// directly from an OIDC issuer. Only such logins may create tokens: a token that could create tokens would never expire.
func (t accounts) isInteractiveLogin(subject string) bool {
	actor := t.tx.env.GetActor()
	method, fromIssuer := actor.GetMethod(), actor.GetSession() != "" && actor.GetSecret() == ""
	byPassword := method == "htpasswd" || method == policy.MethodLocal || method == policy.SourceLDAP
	interactive := byPassword || (method == policy.MethodOIDC && fromIssuer)
	return t.tx.rights.Subject() == subject && interactive
}

// mayIssue authorizes a new secret. An admin may not create a user's token, which would let the admin act under the
// user's name.
func (t accounts) mayIssue(c *metav1.IssueSecret) error {
	subject := c.GetSubject()
	if !strings.HasPrefix(subject, policy.KindUser) {
		return t.mayManage(subject, t.tx.rules.Reach(subject))
	}
	if t.isInteractiveLogin(subject) {
		return nil
	}
	return &policy.DeniedError{
		Message: "only its user can create a personal access token, and not with another token: " +
			"use the web console, `docker login` with your password, or the admin socket of a node",
	}
}

// mayRevoke authorizes a revocation. Any secret may revoke itself. OIDC and local users may revoke their other tokens
// with the token of their login, because a password is missing or may not be enough.
func (t accounts) mayRevoke(c *metav1.RevokeSecret) error {
	actor := t.tx.env.GetActor()
	ownSecret := c.GetId() != "" && c.GetId() == actor.GetSecret()
	selfService := ownSecret || actor.GetMethod() == policy.MethodOIDC || t.isLocalLoginToken(actor)
	if (selfService && t.tx.rights.Subject() == c.GetSubject()) || t.isInteractiveLogin(c.GetSubject()) {
		return nil
	}
	return t.mayManage(c.GetSubject(), t.tx.rules.Owner(c.GetSubject()))
}

// isLocalLoginToken reports whether the actor is a local user with a token from `pontoon login`.
func (t accounts) isLocalLoginToken(actor *metav1.Actor) bool {
	access := t.tx.access()
	if actor.GetSecret() == "" || access.User(actor.GetSubject()) == nil {
		return false
	}
	secret, _ := access.Secret(actor.GetSubject(), actor.GetSecret()) // the error is kept in rows.err
	return secret.GetTraded()
}

// mayDisable lets the owners of a robot disable it, whatever others have granted it. Enabling it requires an admin of
// everything that it can access.
func (t accounts) mayDisable(c *metav1.DisableSubject) error {
	subject, row := c.GetSubject(), &metav1.Disabled{}
	if c.GetDisabled() {
		return t.mayManage(subject, t.tx.rules.Owner(subject))
	}
	err := t.mayManage(subject, t.tx.rules.Reach(subject))
	if err == nil && t.tx.read(nameKey(nil, rangeDisabled, subject), row) &&
		row.GetFromAbove() && !t.tx.rights.Allows(policy.Administer, policy.Everything) {
		return &policy.DeniedError{Message: subject + " was disabled by an admin of **, and only an admin of ** can enable it"}
	}
	return err
}
