package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An imported password belongs to an ordinary local user, and an imported secret has an ordinary Secret row, so every way of
// revoking them works. A Credential row records what the import left. If the user or secret differs from that, or is missing, it
// was changed in this registry, and later imports can only revoke it.

const (
	rangeCredential      byte = 0xb8 // name subject -> Credential
	rangeCredentialName  byte = 0xb9 // name source, name kind, name name -> SecretName with the subject
	rangeCredentialLogin byte = 0xba // name login -> SecretName with the subject
)

// The kinds of imported credentials.
const (
	CredentialPassword  = "password"
	CredentialRobot     = "robot"
	CredentialCLISecret = "cli-secret"
)

// credentialFeature declares the command and key ranges of credentials that were imported from another registry.
var credentialFeature = feature{
	commands: []commandSpec{command(version11, nodesOnly, withChange(credentials.importAll))},
	ranges: []keyRange{
		{rangeCredential, "imported credential", restoreNewest},
		{rangeCredentialName, "imported credential name", restoreNewest},
		{rangeCredentialLogin, "imported login", restoreNewest},
	},
}

// credentials implements the import of credentials.
type credentials struct{ tx *change }

func credentialNameKey(n *metav1.CredentialName) []byte {
	return addName(addName(nameKey(nil, rangeCredentialName, n.GetSource()), n.GetKind()), n.GetName())
}

// CheckCredential validates one change of ImportCredentials.
func CheckCredential(c *metav1.CredentialChange) error {
	const noun = metav1.Noun_NOUN_SECRET
	given := c.GetCredential()
	name, subject := given.GetName(), given.GetSubject()
	err := cmp.Or(checkName(noun, "source", name.GetSource()), checkName(noun, "name", name.GetName()))
	if err != nil || c.GetRemove() {
		return err
	}
	if len(given.GetFingerprint()) != sha256.Size || given.GetExpires() < 0 {
		return invalidField(noun, "credential", "expected a fingerprint, and no expiry before 1970")
	}
	switch name.GetKind() {
	case CredentialPassword:
		err = cmp.Or(checkUserSubject(subject), CheckUserProfile(c.GetFullName(), given.GetLogin()))
	case CredentialCLISecret:
		err = cmp.Or(CheckAccount(subject, c.GetAccount()), checkName(noun, "login", given.GetLogin()))
	case CredentialRobot:
		err = checkName(noun, "login", given.GetLogin())
		if !strings.HasPrefix(subject, policy.KindRobot) || policy.CheckSubject(subject) != nil {
			err = invalidField(noun, "subject", "got %.80q, expected robot:NAME", subject)
		}
	default:
		err = invalidField(noun, "kind", "expected password, robot or cli-secret")
	}
	return cmp.Or(err, checkPasswordHash(given.GetHash()))
}

func (t credentials) importAll(c *metav1.ImportCredentials) (*metav1.Result, error) {
	if err := checkLength("changes", len(c.GetChanges())); err != nil {
		return nil, err
	}
	var applied int64
	for _, change := range c.GetChanges() {
		if err := CheckCredential(change); err != nil {
			return nil, err
		}
		plan := t.tx.access().PlanCredential(change, c.GetAllowOlder())
		if !plan.Writes() {
			continue
		}
		applied++
		if plan.Outcome == CredentialRevoked {
			t.remove(plan.stored)
		} else if err := t.store(plan, change); err != nil {
			return nil, err
		}
	}
	if err := t.addPlaceholders(c.GetPlaceholders()); err != nil {
		return nil, err
	}
	return countResult(applied, false), nil
}

// addPlaceholders creates accounts without credentials, so that the imported roles of their names go to nobody else.
func (t credentials) addPlaceholders(notes []*metav1.NoteAccount) error {
	if err := checkLength("placeholders", len(notes)); err != nil {
		return err
	}
	for _, note := range notes {
		subject, given := note.GetSubject(), note.GetAccount()
		if !t.tx.access().AcceptsPlaceholder(note) {
			continue
		}
		row := &metav1.Account{Source: given.GetSource(), Id: given.GetId(), Placeholder: true}
		row.Created, row.Changed = t.tx.stamp(), t.tx.stamp()
		t.tx.put(nameKey(nil, rangeAccount, subject), row)
		t.tx.putEmpty(addName(externalIDKey(row), subject))
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_CHANGE_ACCOUNT, Subject: subject})
	}
	return nil
}

func (t credentials) store(plan CredentialPlan, c *metav1.CredentialChange) error {
	given, old := c.GetCredential(), plan.stored
	row := &metav1.Credential{
		Name: given.GetName(), Subject: plan.Subject, Login: given.GetLogin(), SourceId: given.GetSourceId(), Updated: given.GetUpdated(),
		Fingerprint: given.GetFingerprint(), Imported: old.GetImported(),
	}
	if needsNewHash(old, given) {
		row.Imported = t.tx.stamp()
	}
	store := t.storeSecret
	if isPassword(given) {
		store = t.storePassword
	}
	if err := store(row, old, c); err != nil {
		return err
	}
	if old != nil && t.tx.access().loginHolder(old.GetLogin()).GetSubject() == old.GetSubject() {
		t.tx.del(nameKey(nil, rangeCredentialLogin, old.GetLogin()))
	}
	t.saveWithIndexes(row, row.GetLogin() != "" && t.tx.access().mayUseLogin(row))
	return nil
}

func (t credentials) save(row *metav1.Credential) {
	t.tx.put(nameKey(nil, rangeCredential, row.GetSubject()), row)
}

func (t credentials) saveWithIndexes(row *metav1.Credential, withLogin bool) {
	t.save(row)
	t.tx.put(credentialNameKey(row.GetName()), &metav1.SecretName{Subject: row.GetSubject()})
	if withLogin {
		t.tx.put(nameKey(nil, rangeCredentialLogin, row.GetLogin()), &metav1.SecretName{Subject: row.GetSubject()})
	}
}

func (t credentials) storePassword(row, old *metav1.Credential, c *metav1.CredentialChange) error {
	users, subject := localUsers(t), row.GetSubject()
	user := proto.CloneOf(t.tx.user(subject))
	if old == nil {
		user = &metav1.User{FullName: c.GetFullName(), Created: t.tx.stamp(), Imported: true}
		accounts(t).stopAutomationsOf(subject) // see localUsers.create
	}
	if user.GetEmail() == old.GetLogin() {
		user.Email = row.GetLogin()
	}
	if needsNewHash(old, row) {
		if err := users.setPassword(subject, user, c.GetCredential().GetHash(), ""); err != nil {
			return err
		}
	}
	row.UserCreated, row.Generation = user.GetCreated().GetIndex(), user.GetPassword().GetGeneration()
	users.save(subject, user)
	users.event(metav1.Action_ACTION_IMPORT_USER, subject)
	return nil
}

func (t credentials) storeSecret(row, old *metav1.Credential, c *metav1.CredentialChange) error {
	subject := row.GetSubject()
	row.Hash, row.Expires = c.GetCredential().GetHash(), c.GetCredential().GetExpires()
	if t.tx.access().disablesRobot(subject, c) {
		t.tx.put(nameKey(nil, rangeDisabled, subject), &metav1.Disabled{Since: t.tx.stamp()}) // the robot's owners may enable it
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_DISABLE_SUBJECT, Subject: subject})
	}
	former := t.tx.access().CredentialSecret(old)
	if !needsNewHash(old, row) {
		secret := proto.CloneOf(former.Secret)
		if expires := row.GetExpires(); expires != 0 && !former.Ended(expires) {
			t.tx.revokesAccess = true // An earlier expiry has no event.
		}
		secret.Expires = row.GetExpires()
		t.tx.put(secretKey(nil, subject, former.ID), secret)
		return nil
	}
	if former.Secret != nil {
		t.revoke(former)
		t.tx.del(secretKey(nil, subject, former.ID))
		t.tx.del(nameKey(nil, rangeProjectSecret, former.ID))
	}
	secret := &metav1.Secret{Sha256: row.GetFingerprint(), Expires: row.GetExpires(), Description: "imported from Harbor"}
	if row.GetName().GetKind() == CredentialCLISecret {
		secret.Source = c.GetAccount().GetSource()
		account := t.tx.account(subject) // the caller updates outdated groups with NoteAccount
		if account == nil || account.GetPlaceholder() {
			account = c.GetAccount()
		}
		if _, err := accounts(t).noteAccount(&metav1.NoteAccount{Subject: subject, Account: account}); err != nil {
			return err
		}
	}
	_, err := accounts(t).storeSecret(&metav1.IssueSecret{Subject: subject}, secret)
	return err
}

// revoke is like accounts.revoke, but does not retire the secret, so that the import of a wrong dump can be corrected.
func (t credentials) revoke(s SecretItem) {
	if s.Secret == nil || s.GetRevoked() != nil {
		return
	}
	row := proto.CloneOf(s.Secret)
	row.Revoked = t.tx.stamp()
	t.tx.put(secretKey(nil, s.Subject, s.ID), row)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_REVOKE_SECRET, Subject: s.Subject, Secret: s.ID})
}

// remove revokes a secret, or disables a user, because the source no longer has the credential.
func (t credentials) remove(old *metav1.Credential) {
	access, subject := t.tx.access(), old.GetSubject()
	row := proto.CloneOf(old)
	row.Removed, row.Retired, row.Generation = true, access.changedLocally(old), 0
	t.save(row)
	t.revoke(access.CredentialSecret(old))
	user := proto.CloneOf(access.CredentialUser(old))
	if user == nil {
		return
	}
	if !row.GetRetired() {
		user.Password = nil
		localUsers(t).save(subject, user)
	}
	_, _ = accounts(t).disableSubject(&metav1.DisableSubject{Subject: subject, Disabled: true}) // fails only for a malformed subject
}

// followRename moves an imported CLI secret to the new name of its account. An import can only guess the name that the issuer
// sends at the user's first login.
func (t credentials) followRename(former, subject string) {
	access := t.tx.access()
	row := proto.CloneOf(access.Credential(former))
	secret := access.CredentialSecret(row)
	if secret.Secret == nil || access.Credential(subject) != nil || access.IsDisabled(subject) {
		return
	}
	t.tx.put(secretKey(nil, subject, secret.ID), secret.Secret)
	t.tx.del(nameKey(nil, rangeCredential, former))
	row.Subject = subject
	t.saveWithIndexes(row, true)
}

// reseal replaces the encrypted hash of an imported secret, and reports whether v refers to one.
func (t credentials) reseal(v *metav1.ResealedValue) bool {
	row := proto.CloneOf(t.tx.access().Credential(v.GetSubject()))
	if row.GetHash() == nil || !bytes.Equal(row.GetHash().GetSealed(), v.GetOld()) || checkSealedCredential(v.GetSealed()) != nil {
		return false
	}
	row.Hash.Sealed = v.GetSealed()
	t.save(row)
	return true
}
