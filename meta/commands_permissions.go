package meta

import (
	"cmp"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ActorOf is an identity as a command carries it to Apply, which judges it again.
func ActorOf(id policy.Identity) *metav1.Actor {
	a := &metav1.Actor{
		Name: id.Name, Method: id.Method, Groups: id.Groups, Source: id.Source, Trust: id.Trust, Session: id.Session,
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
		Name: a.GetName(), Method: a.GetMethod(), Groups: a.GetGroups(), Source: a.GetSource(), Trust: a.GetTrust(), Session: a.GetSession(),
		Subject: a.GetSubject(), Secret: a.GetSecret(), Issued: a.GetIssued(), Address: address, Time: a.GetTime(),
	}
	for _, g := range a.GetGrants() {
		id.Grants = append(id.Grants, policy.Access{Repository: g.GetRepository(), Verb: policy.Verb(g.GetVerb())})
	}
	return id
}

// permit judges the actor's right to a command, before any refusal that would tell what exists (META-8).
func (t accounts) permit(cmd boundCommand) (err error) {
	var id policy.Identity
	if t.system.GetVersion() >= versionOfAccess { // below it, nodes that know no subjects apply the same log
		id = identityOf(t.env.GetActor())
	}
	if t.rights, err = t.access().Rights(id); err != nil || id.Subject == "" {
		return err
	}
	return refused(t.rights, cmd.authorize(t, cmd.body))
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
	if permanent && t.remembers() {
		return policy.Administer
	}
	return policy.Delete
}

// may judges a verb on a repository and on tags of it. Fallback tags go by their subject's, which Guard looks up.
func (t accounts) may(verb policy.Verb, repository string, tags ...string) error {
	access := policy.Access{Repository: repository, Verb: verb}
	err := t.rights.Judge(access, "")
	for _, tag := range tags {
		if err == nil && SubjectOfTag(tag) == "" {
			err = t.rights.Judge(access, tag)
		}
	}
	return err
}

// manages says the same whether or not the subject exists.
func (t accounts) manages(subject string, patterns []string) error {
	if t.rights.Allows(policy.Administer, patterns...) {
		return nil
	}
	return &policy.DeniedError{Message: t.rights.Subject() + " may not manage " + clip(subject) +
		": that requires an admin of **, or for a robot an admin of both its original and its current permissions"}
}

// inPerson says whether the actor is this user, with their password or in a session straight from their issuer. A token that could
// make tokens would never expire.
func (t accounts) inPerson(subject string) bool {
	actor := t.env.GetActor()
	method, vouched := actor.GetMethod(), actor.GetSession() != "" && actor.GetSecret() == ""
	return t.rights.Subject() == subject && (method == "htpasswd" || method == policy.SourceLDAP || method == policy.MethodOIDC && vouched)
}

// mayIssue lets no admin make a user's token, with which they would act under that name.
func (t accounts) mayIssue(c *metav1.IssueSecret) error {
	subject := c.GetSubject()
	if !strings.HasPrefix(subject, policy.KindUser) {
		return t.manages(subject, t.rules.Reach(subject))
	}
	if t.inPerson(subject) {
		return nil
	}
	return &policy.DeniedError{Message: "to create a personal access token, log in with your password or with `pontoon login`, or use the admin socket of a node"}
}

// mayRevoke lets any secret end itself. Who has no password ends their other tokens with the one of their login.
func (t accounts) mayRevoke(c *metav1.RevokeSecret) error {
	actor := t.env.GetActor()
	own := c.GetId() != "" && c.GetId() == actor.GetSecret() || actor.GetMethod() == policy.MethodOIDC
	if own && t.rights.Subject() == c.GetSubject() || t.inPerson(c.GetSubject()) {
		return nil
	}
	return t.manages(c.GetSubject(), t.rules.Owner(c.GetSubject()))
}

// mayDisable lets owners stop a robot whatever others have granted it. Letting it in again takes more.
func (t accounts) mayDisable(c *metav1.DisableSubject) error {
	subject, row := c.GetSubject(), &metav1.Disabled{}
	if c.GetDisabled() {
		return t.manages(subject, t.rules.Owner(subject))
	}
	err := t.manages(subject, t.rules.Reach(subject))
	if err == nil && t.read(nameKey(nil, rangeDisabled, subject), row) && row.GetFromAbove() && !t.rights.Allows(policy.Administer, policy.Everything) {
		return &policy.DeniedError{Message: subject + " was disabled by an admin of **, and only an admin of ** can enable it"}
	}
	return err
}
