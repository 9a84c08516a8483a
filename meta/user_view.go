package meta

import (
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// PasswordPurpose returns the purpose with which a user's password hash is encrypted.
func PasswordPurpose(subject string) string { return "password of " + subject }

// TOTPPurpose returns the purpose with which a user's TOTP seed is encrypted.
func TOTPPurpose(subject string) string { return "second factor of " + subject }

// LocalUsers returns KIND_UNSUPPORTED until the cluster version supports local users.
func (a Access) LocalUsers() error { return needsVersion(version11, a.system) }

// user returns the row of a local user, even of a deleted user, or nil.
func (r *rows) user(subject string) *metav1.User {
	return lookup[metav1.User](r, nameKey(r.key[:0], rangeUser, subject))
}

// User returns a local user, or nil if there is none. The caller must not modify it. A store error is reported by the
// View's next call that returns an error.
func (a Access) User(subject string) *metav1.User {
	if row := a.r.user(subject); !row.GetDeleted() {
		return row
	}
	return nil
}

// IgnoresHtpasswd reports whether the subject is or was a local user, so that its htpasswd lines have no effect.
func (a Access) IgnoresHtpasswd(subject string) bool { return a.r.user(subject) != nil }

// EachUser calls fn for each local user, in the order of their names, until fn returns false.
func (a Access) EachUser(fn func(subject string, u *metav1.User) bool) error {
	a.r.scan(prefixKey(nil, rangeUser), nil, func(k, value []byte) bool {
		subject, _ := cutName(k[1:])
		row := &metav1.User{}
		return a.r.decode(k, value, row) && (row.GetDeleted() || fn(subject, row))
	})
	return a.r.err
}

// PasswordLink returns a user's unused link, even if it has expired, or nil if there is none.
func (a Access) PasswordLink(subject string) *metav1.PasswordLink {
	return lookup[metav1.PasswordLink](a.r, nameKey(a.r.key[:0], rangePasswordLink, subject))
}

// RecordsIssuers reports whether the cluster version records the issuers of links, and revocations for later restores.
func (a Access) RecordsIssuers() bool { return a.system.GetVersion() >= version12 }

// PasswordSchemes returns the distinct schemes of the local users' passwords. It reads one key for each.
func (a Access) PasswordSchemes() (schemes []string) {
	end := prefixKey(nil, rangePasswordScheme+1)
	key := a.r.first(prefixKey(nil, rangePasswordScheme), end)
	for key != nil {
		scheme, _ := cutName(key[1:])
		schemes = append(schemes, scheme)
		key = a.r.first(append(nameKey(nil, rangePasswordScheme, scheme), 0xff), end)
	}
	return schemes
}

// sealedCredentials returns the encrypted hashes of passwords and imported secrets, and the TOTP seeds.
func (a Access) sealedCredentials() (values [][]byte) {
	_ = a.EachUser(func(_ string, u *metav1.User) bool { // the error is kept in rows.err
		if u.GetPassword() != nil {
			values = append(values, u.GetPassword().GetSealed())
		}
		if u.GetTotp() != nil {
			values = append(values, u.GetTotp().GetSealed())
		}
		return true
	})
	_ = a.EachImportedSecret(func(c *metav1.Credential) { values = append(values, c.GetHash().GetSealed()) })
	return values
}

// checkLocalLogin rejects a password login that a change of a local user has ended.
func (a Access) checkLocalLogin(id policy.Identity) error {
	switch id.Method {
	case policy.MethodLocal:
		if row := a.User(id.Subject); row == nil || row.GetGeneration() != id.Issued {
			return credentialsChanged(id.Subject)
		}
	case "htpasswd":
		if a.IgnoresHtpasswd(id.Subject) {
			return credentialsChanged(id.Subject)
		}
	}
	return nil
}

func credentialsChanged(subject string) error {
	return unauthenticated("the credentials of %s have changed: log in again", clip(subject))
}
