package meta

import (
	"cmp"
	"net/netip"
	"strings"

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
func (t accounts) permit(c *metav1.Command) (err error) {
	var id policy.Identity
	if t.system.GetVersion() >= versionOfAccess { // below it, nodes that know no subjects apply the same log
		id = identityOf(t.env.GetActor())
	}
	if t.rights, err = t.access().Rights(id); err != nil || id.Subject == "" {
		return err
	}
	return refused(t.rights, t.needs(c))
}

// needs is the table of who may cause which command. One without a line is for the nodes themselves.
func (t accounts) needs(c *metav1.Command) error {
	remove := policy.Delete
	if t.causeOf(c).GetForEver() {
		remove = policy.Administer
	}
	switch k := c.GetKind().(type) {
	case *metav1.Command_OpenUpload:
		return t.may(policy.Push, k.OpenUpload.GetRepository())
	case *metav1.Command_TakeUpload:
		return t.may(policy.Push, k.TakeUpload.GetRepository())
	case *metav1.Command_SaveUpload:
		return t.may(policy.Push, k.SaveUpload.GetRepository())
	case *metav1.Command_CommitUpload:
		return t.may(policy.Push, k.CommitUpload.GetRepository())
	case *metav1.Command_CancelUpload:
		return t.may(policy.Push, k.CancelUpload.GetRepository())
	case *metav1.Command_ConfirmContent:
		return t.may(policy.Push, k.ConfirmContent.GetRepository())
	case *metav1.Command_MountBlob:
		return cmp.Or(t.may(policy.Push, k.MountBlob.GetRepository()), t.may(policy.Pull, k.MountBlob.GetFrom()))
	case *metav1.Command_PutManifest:
		return t.may(policy.Push, k.PutManifest.GetRepository(), k.PutManifest.GetTags()...)

	case *metav1.Command_AdoptStore, *metav1.Command_DecideStore, *metav1.Command_AdoptContent, *metav1.Command_RegainBlobs:
		return t.may(policy.Administer, policy.Everything)

	case *metav1.Command_DeleteBlob:
		return t.may(policy.Delete, k.DeleteBlob.GetRepository())
	case *metav1.Command_DeleteManifest:
		return t.may(remove, k.DeleteManifest.GetRepository())
	case *metav1.Command_DeleteTag:
		return t.may(remove, k.DeleteTag.GetRepository(), k.DeleteTag.GetTag())
	case *metav1.Command_DeleteRepository:
		return t.may(policy.Administer, k.DeleteRepository.GetRepository())

	case *metav1.Command_RestoreContent:
		return t.may(policy.Push, k.RestoreContent.GetRepository())
	case *metav1.Command_PromoteContent:
		return cmp.Or(t.may(policy.Push, k.PromoteContent.GetRepository()), t.may(policy.Pull, k.PromoteContent.GetFrom()))
	case *metav1.Command_SetFreeze:
		return t.may(policy.Administer, k.SetFreeze.GetRepositories())
	case *metav1.Command_RestoreRepository:
		return t.may(policy.Administer, k.RestoreRepository.GetRepository())
	case *metav1.Command_EmptyTrash:
		return t.may(policy.Administer, k.EmptyTrash.GetRepository())
	case *metav1.Command_BeginRun:
		return t.may(policy.Administer, k.BeginRun.GetRepositories())
	case *metav1.Command_ExpireTags:
		return t.may(policy.Administer, k.ExpireTags.GetRepository())
	case *metav1.Command_SetPin:
		if k.SetPin.GetEndAll() {
			return t.may(policy.Administer, k.SetPin.GetRepository())
		}
		return t.may(policy.Pin, k.SetPin.GetRepository())
	case *metav1.Command_ApplyPolicy, *metav1.Command_SetRetention, *metav1.Command_EndRun:
		return t.may(policy.Administer, "") // and each entry by itself
	case *metav1.Command_IssueSecret:
		return t.mayIssue(k.IssueSecret.GetSubject())
	case *metav1.Command_RevokeSecret:
		return t.mayRevoke(k.RevokeSecret)
	case *metav1.Command_OpenSession:
		return sessions(t).mayOpen()
	case *metav1.Command_DisableSubject:
		return t.mayDisable(k.DisableSubject)
	case *metav1.Command_SetProxy:
		return t.may(policy.Administer, k.SetProxy.GetProxy().GetRepositories())
	case *metav1.Command_RemoveProxy:
		return t.may(policy.Administer, k.RemoveProxy.GetRepositories())
	case *metav1.Command_CreateWebhook:
		return t.may(policy.Administer, k.CreateWebhook.GetWebhook().GetRepositories())
	case *metav1.Command_RemoveWebhook, *metav1.Command_ResendNotices:
		return t.may(policy.Administer, "") // and the webhook's own
	case *metav1.Command_CreateMirror:
		return t.may(policy.Administer, k.CreateMirror.GetRule().GetRepositories())
	case *metav1.Command_RemoveMirror, *metav1.Command_SteerMirror:
		return t.may(policy.Administer, "") // and the mirror's own
	case *metav1.Command_PutRemote:
		return t.may(policy.Administer, RemoteOwners(k.PutRemote.GetRemote().GetName()))
	case *metav1.Command_RemoveRemote:
		return t.may(policy.Administer, RemoteOwners(k.RemoveRemote.GetName()))
	case *metav1.Command_SetRevocation:
		return t.may(policy.Administer, k.SetRevocation.GetRevocation().GetRepositories())
	case *metav1.Command_SetExemption:
		return t.may(policy.Administer, k.SetExemption.GetExemption().GetRepositories())
	case *metav1.Command_ResumeWebhooks, *metav1.Command_SetVerdictPolicy:
		return t.may(policy.Administer, policy.Everything)

	case *metav1.Command_RemoveNode, *metav1.Command_RaiseVersion, *metav1.Command_RequestCycle, *metav1.Command_MarkLost, *metav1.Command_ForgetAccount,
		*metav1.Command_AcquireLock, *metav1.Command_RenewLock, *metav1.Command_ReleaseLock, *metav1.Command_KeepAudit, *metav1.Command_SetQuota,
		*metav1.Command_OpenBackup, *metav1.Command_CompleteBackup, *metav1.Command_RetireBackup, *metav1.Command_ForgetBackup, *metav1.Command_RenewCertificate:
		return t.may(policy.Administer, policy.Everything)
	}
	return &policy.DeniedError{Message: "only a node can send this command"}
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
func (t accounts) mayIssue(subject string) error {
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
