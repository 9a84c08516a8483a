package meta

import (
	"bytes"
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The outcomes of a CredentialPlan.
const (
	CredentialUnchanged = "unchanged"
	CredentialImported  = "imported"
	CredentialUpdated   = "updated"
	CredentialRevoked   = "revoked"
	// CredentialKept means that a change made in this registry takes precedence.
	CredentialKept    = "kept"
	CredentialSkipped = "skipped"
	// CredentialOutdated means that an earlier import had a newer state of the credential.
	CredentialOutdated = "outdated"
)

// CredentialPlan is the effect of one change of ImportCredentials.
type CredentialPlan struct {
	Subject, Outcome string
	// Detail is the reason for the outcome. It may be empty.
	Detail string
	stored *metav1.Credential
}

// Writes reports whether the change has an effect.
func (p CredentialPlan) Writes() bool {
	return p.Outcome == CredentialImported || p.Outcome == CredentialUpdated || p.Outcome == CredentialRevoked
}

// PlanCredential returns the effect of a change that CheckCredential accepts.
func (a Access) PlanCredential(c *metav1.CredentialChange, allowOlder bool) CredentialPlan {
	given := c.GetCredential()
	old := a.CredentialNamed(given.GetName())
	p := CredentialPlan{Subject: cmp.Or(old, given).GetSubject(), stored: old}
	switch {
	case c.GetRemove():
		p.Outcome, p.Detail = a.planRemoval(old)
	case old == nil:
		p.Outcome, p.Detail = CredentialImported, a.importObstacle(p.Subject, nil, c)
		if p.Detail != "" {
			p.Outcome = CredentialSkipped
		}
	case !allowOlder && isOlderCredential(given, old):
		p.Outcome = CredentialOutdated
	case isPassword(old):
		p.Outcome, p.Detail = a.planPassword(old, given)
	default:
		p.Outcome, p.Detail = a.planSecret(old, c)
	}
	// The source never reuses an ID, so this secret probably dates from between the last import of the account and its deletion.
	if p.Writes() && !allowOlder && old.GetRemoved() && old.GetSourceId() == given.GetSourceId() {
		p.Outcome, p.Detail = CredentialSkipped, "an earlier import found it deleted or unusable: use a current dump, or allow an older one"
	}
	return p
}

func isPassword(c *metav1.Credential) bool { return c.GetName().GetKind() == CredentialPassword }

// needsNewHash reports whether the hash of given is not the one in effect. old may be nil.
func needsNewHash(old, given *metav1.Credential) bool {
	return old.GetRemoved() || !bytes.Equal(old.GetFingerprint(), given.GetFingerprint())
}

func isOlderCredential(given, old *metav1.Credential) bool {
	reappears := old.GetRemoved() && !old.GetRetired() && bytes.Equal(old.GetFingerprint(), given.GetFingerprint())
	return reappears || given.GetUpdated() < old.GetUpdated()
}

// changedLocally reports whether the credential was revoked, replaced or deleted in this registry.
func (a Access) changedLocally(c *metav1.Credential) bool {
	switch user, secret := a.CredentialUser(c), a.CredentialSecret(c); {
	case c.GetRetired():
		return true
	case isPassword(c):
		return user == nil || user.GetPassword().GetGeneration() != c.GetGeneration()
	case c.GetRemoved():
		return false
	default:
		return secret.Secret == nil || secret.GetRevoked() != nil || secret.GetExpires() != c.GetExpires() || a.SecretRetired(secret.ID)
	}
}

func (a Access) planRemoval(old *metav1.Credential) (outcome, detail string) {
	switch {
	case old == nil || old.GetRemoved():
		return CredentialUnchanged, ""
	case a.CredentialUser(old) != nil:
		return CredentialRevoked, "the source no longer has the user, who is now disabled"
	}
	return CredentialRevoked, "the source no longer has the credential"
}

func (a Access) planPassword(old, given *metav1.Credential) (outcome, detail string) {
	isOtherUser := old.GetSourceId() != given.GetSourceId()
	switch {
	case isOtherUser && !old.GetRemoved():
		return CredentialRevoked, "the source has deleted the user and reused the name: delete and create the user here"
	case a.changedLocally(old):
		return CredentialKept, "the user was deleted, or the password was changed or reset, in this registry"
	case isOtherUser:
		return CredentialSkipped, "the name belonged to another user of the source: delete and create the user here"
	case needsNewHash(old, given):
		return CredentialUpdated, cmp.Or(a.disabledNote(old.GetSubject()), "the password has changed")
	case old.GetLogin() != given.GetLogin():
		return CredentialUpdated, "the email address has changed"
	case a.IsDisabled(old.GetSubject()):
		return CredentialKept, a.disabledNote(old.GetSubject())
	}
	return CredentialUnchanged, ""
}

func (a Access) disabledNote(subject string) string {
	if !a.IsDisabled(subject) {
		return ""
	}
	return subject + " is disabled in this registry, and an import never enables an account"
}

func (a Access) disablesRobot(subject string, c *metav1.CredentialChange) bool {
	return c.GetDisabled() && a.rules.Robot(subject) != nil && !a.IsDisabled(subject)
}

func (a Access) planSecret(old *metav1.Credential, c *metav1.CredentialChange) (outcome, detail string) {
	given, subject := c.GetCredential(), old.GetSubject()
	if a.changedLocally(old) {
		expires := a.CredentialSecret(old).GetExpires()
		endsEarlier := given.GetExpires() != 0 && given.GetExpires() < expires
		if a.hasUnrevokedSecret(old) && (needsNewHash(old, given) || c.GetDisabled() || endsEarlier) {
			return CredentialRevoked, "the secret was rotated in this registry, and has changed in the source"
		}
		return CredentialKept, "the secret was revoked, rotated or deleted in this registry"
	}
	if needsNewHash(old, given) {
		switch obstacle := a.importObstacle(subject, old, c); {
		case obstacle == "":
			return CredentialUpdated, cmp.Or(a.disabledNote(subject), "the secret has changed")
		case old.GetRemoved():
			return CredentialSkipped, obstacle
		default:
			return CredentialRevoked, "the secret has changed, but " + obstacle
		}
	}
	switch {
	case a.disablesRobot(subject, c):
		return CredentialUpdated, "the robot is now disabled"
	case old.GetExpires() != given.GetExpires():
		return CredentialUpdated, "the expiry has changed"
	case !a.mayUseLogin(given):
		return CredentialSkipped, loginTaken
	case old.GetLogin() != given.GetLogin():
		return CredentialUpdated, "the login name has changed"
	case !proto.Equal(old.GetHash(), given.GetHash()):
		return CredentialUpdated, "the hash is encrypted again"
	case a.IsDisabled(subject) && !c.GetDisabled():
		return CredentialKept, a.disabledNote(subject)
	}
	return CredentialUnchanged, ""
}

const loginTaken = "another imported credential has the same login name"

// mayUseLogin reports whether the login name of c is free or its own. An email address can move between the users of a source.
func (a Access) mayUseLogin(c *metav1.Credential) bool {
	holder := a.loginHolder(c.GetLogin())
	movesEmail := isPassword(holder) && isPassword(c) && holder.GetName().GetSource() == c.GetName().GetSource()
	return holder == nil || movesEmail || proto.Equal(holder.GetName(), c.GetName())
}

// importObstacle returns the reason why a subject cannot get a new user or secret, or "". old is nil for the first import.
func (a Access) importObstacle(subject string, old *metav1.Credential, c *metav1.CredentialChange) string {
	given, former := c.GetCredential(), a.CredentialSecret(old)
	id, others := credentialID(given), 0
	_ = a.EachSecret(subject, func(s SecretItem) bool { // the error is kept in rows.err
		if s.ID != former.ID {
			others++
		}
		return true
	})
	switch {
	case old == nil && a.Credential(subject) != nil:
		return subject + " has or had another imported credential"
	case isPassword(given) && (a.r.user(subject) != nil || a.Account(subject) != nil || others > 0):
		return subject + " exists or existed in this registry, and an import never takes over an account"
	case isPassword(given):
		return a.disabledNote(subject)
	case !a.mayUseLogin(given):
		return loginTaken
	case a.SecretRetired(id), id == former.ID && former.Secret == nil:
		return "the secret was revoked or deleted in this registry"
	case others >= MaxSecrets:
		return fmt.Sprintf("%s has the maximum of %d secrets", subject, MaxSecrets)
	case given.GetName().GetKind() == CredentialCLISecret:
		return cmp.Or(a.accountObstacle(subject, old, c.GetAccount()), a.disabledNote(subject))
	}
	switch robot, isNew := a.rules.Robot(subject), old == nil || old.GetRemoved(); {
	case robot == nil || robot.GetRetired():
		return subject + " does not exist: create it with `pontoon apply`, and import again"
	case isNew && others+len(robot.GetTrust()) > 0:
		return subject + " has credentials of its own, and an import never takes over an account"
	}
	return ""
}

func (a Access) accountObstacle(subject string, old *metav1.Credential, given *metav1.Account) string {
	switch holder, _ := a.Holder(given); { // the error is kept in rows.err
	case holder == subject:
	case holder != "" || a.Account(subject) != nil || a.r.user(subject) != nil || a.RenamedTo(subject) != "" || a.hasHtpasswdRoles(subject):
		return subject + " belongs to another user, and an import never takes over an account"
	case a.MovedTo(given) != "":
		return subject + " was moved to another login in this registry"
	case old != nil:
		return subject + " was deleted in this registry"
	}
	return ""
}

// AcceptsPlaceholder reports whether an import can tie a name to an ID. The ID must be unknown, and the name must never have had a
// user, so that a repeated import undoes no deletion. It is false before version 12.
func (a Access) AcceptsPlaceholder(note *metav1.NoteAccount) bool {
	subject := note.GetSubject()
	if a.Identities() != nil || CheckAccount(subject, note.GetAccount()) != nil {
		return false
	}
	holder, _ := a.Holder(note.GetAccount()) // the error is kept in rows.err
	isNewID := holder == "" && a.MovedTo(note.GetAccount()) == ""
	hadUser := a.r.user(subject) != nil || len(a.r.namePeriods(subject)) > 0 || a.hasHtpasswdRoles(subject)
	return isNewID && a.Account(subject) == nil && !hadUser
}
