package meta

import (
	"crypto/sha256"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// CredentialPurpose returns the purpose with which the hash of an imported secret is encrypted.
func CredentialPurpose(c *metav1.Credential) string { return "imported secret " + credentialID(c) }

func credentialID(c *metav1.Credential) string {
	return SecretID([sha256.Size]byte(c.GetFingerprint()))
}

// Credential returns the imported credential of a subject, or nil. The caller must not modify it. A store error is reported by
// the View's next call that returns an error.
func (a Access) Credential(subject string) *metav1.Credential {
	return lookup[metav1.Credential](a.r, nameKey(a.r.key[:0], rangeCredential, subject))
}

// CredentialNamed is like Credential, but takes the credential's name in its source.
func (a Access) CredentialNamed(name *metav1.CredentialName) *metav1.Credential {
	return a.indexedCredential(credentialNameKey(name))
}

func (a Access) loginHolder(login string) *metav1.Credential {
	return a.indexedCredential(nameKey(a.r.key[:0], rangeCredentialLogin, login))
}

func (a Access) indexedCredential(key []byte) *metav1.Credential {
	if entry := lookup[metav1.SecretName](a.r, key); entry != nil {
		return a.Credential(entry.GetSubject())
	}
	return nil
}

// CredentialOfLogin is like Credential, but takes the user name of an imported secret or the email address of an imported user.
// Local users and LDAP accounts of that name take precedence. A robot keeps its login name after a revocation, so that its secret
// is never sent to a directory.
func (a Access) CredentialOfLogin(login string) *metav1.Credential {
	c := a.loginHolder(login)
	switch {
	case c == nil, a.User(policy.KindUser+login) != nil, a.Account(policy.KindUser+login).GetSource() == policy.SourceLDAP:
		return nil
	case isPassword(c) && a.CredentialUser(c).GetEmail() != login:
		return nil
	case c.GetName().GetKind() == CredentialCLISecret && !a.hasUnrevokedSecret(c):
		return nil
	}
	return c
}

// HasCredentials reports whether any credential was ever imported.
func (a Access) HasCredentials() bool { return a.r.hasPrefix(prefixKey(nil, rangeCredential)) }

// EachCredential calls fn for each imported credential, in the order of their subjects.
func (a Access) EachCredential(fn func(*metav1.Credential)) error {
	a.r.scan(prefixKey(nil, rangeCredential), nil, func(k, value []byte) bool {
		row := &metav1.Credential{}
		if !a.r.decode(k, value, row) {
			return false
		}
		fn(row)
		return true
	})
	return a.r.err
}

// EachImportedSecret is like EachCredential, but only for secrets that were neither revoked nor deleted.
func (a Access) EachImportedSecret(fn func(*metav1.Credential)) error {
	return a.EachCredential(func(c *metav1.Credential) {
		if a.hasUnrevokedSecret(c) {
			fn(c)
		}
	})
}

func (a Access) hasUnrevokedSecret(c *metav1.Credential) bool {
	secret := a.CredentialSecret(c)
	return secret.Secret != nil && secret.GetRevoked() == nil
}

// CredentialSecret returns the secret of an imported credential. Its row is nil if it was deleted, or if c is nil or a password.
func (a Access) CredentialSecret(c *metav1.Credential) SecretItem {
	if c == nil || isPassword(c) {
		return SecretItem{}
	}
	id := credentialID(c)
	row, _ := a.Secret(c.GetSubject(), id) // the error is kept in rows.err
	return SecretItem{c.GetSubject(), id, row}
}

// CredentialUser returns the local user that the import of a password created, or nil if that user was deleted.
func (a Access) CredentialUser(c *metav1.Credential) *metav1.User {
	if !isPassword(c) {
		return nil
	}
	if user := a.User(c.GetSubject()); user.GetCreated().GetIndex() == c.GetUserCreated() {
		return user
	}
	return nil
}

// CredentialRetired reports whether an imported credential no longer works because of a change in this registry.
func (a Access) CredentialRetired(c *metav1.Credential) bool {
	return a.changedLocally(c) && !a.hasUnrevokedSecret(c)
}
