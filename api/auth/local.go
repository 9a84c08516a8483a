package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sealer encrypts values with the cluster secret. A value can be decrypted only with the same purpose.
type Sealer interface {
	Seal(purpose string, plain []byte) ([]byte, error)
	Unseal(purpose string, sealed []byte) (plain []byte, stale bool, err error)
}

var errNoLocalUsers = meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_UNSPECIFIED,
	"this registry has no authentication: set `auth: local` on every node")

// supportsLocal reports whether this node is configured for local users.
func (a *Authenticator) supportsLocal() bool {
	return a.users != nil && a.cfg.Ledger != nil && a.cfg.Sealer != nil
}

// readLocal calls fn with this node's state, if the node supports local users. If the state is unreadable, it does
// nothing: no login succeeds then, because evaluate reads the state too.
func (a *Authenticator) readLocal(fn func(meta.Access)) {
	if a.supportsLocal() {
		_ = a.viewLocal(func(v *meta.View) error {
			fn(v.Access())
			return nil
		})
	}
}

// localSchemes returns the schemes of the local users' passwords.
func (a *Authenticator) localSchemes() (schemes []string) {
	a.readLocal(func(access meta.Access) { schemes = access.PasswordSchemes() })
	return schemes
}

// Users returns the sorted names of the local users and of the users of this node's htpasswd file, or nil with ModeNone.
func (a *Authenticator) Users() []string {
	names := a.HtpasswdUsers()
	a.readLocal(func(access meta.Access) {
		_ = access.EachUser(func(subject string, _ *metav1.User) bool { // see readLocal
			names = append(names, strings.TrimPrefix(subject, policy.KindUser))
			return true
		})
	})
	slices.Sort(names)
	return slices.Compact(names) // a user may have been imported between the two reads
}

// HtpasswdUsers returns the sorted names in this node's htpasswd file, except those whose lines are ignored.
func (a *Authenticator) HtpasswdUsers() []string {
	if a.users == nil {
		return nil
	}
	return a.withoutIgnored(slices.Sorted(maps.Keys(a.users.snapshot().hashes)))
}

// HtpasswdEntries returns the loaded lines, except those of present or former local users. They contain password hashes.
func (a *Authenticator) HtpasswdEntries() (lines []string) {
	if a.users == nil {
		return nil
	}
	hashes := a.users.snapshot().hashes
	names := slices.Sorted(maps.Keys(hashes))
	a.readLocal(func(access meta.Access) {
		names = slices.DeleteFunc(names, func(name string) bool { return access.IgnoresHtpasswd(policy.KindUser + name) })
	})
	for _, name := range names {
		lines = append(lines, name+":"+string(hashes[name]))
	}
	return lines
}

// withoutIgnored deletes the names whose lines are ignored.
func (a *Authenticator) withoutIgnored(names []string) []string {
	a.readLocal(func(access meta.Access) {
		names = slices.DeleteFunc(names, func(name string) bool {
			return access.IgnoresHtpasswd(policy.KindUser+name) || a.rejectsLine(access, name)
		})
	})
	return names
}

// HasUser reports whether Users contains name.
func (a *Authenticator) HasUser(name string) bool {
	has := a.users != nil && a.users.snapshot().lines[name] != ""
	a.readLocal(func(access meta.Access) { has = a.inHtpasswd(access, name) || access.User(policy.KindUser+name) != nil })
	return has
}

// inHtpasswd reports whether name has a line in this node's htpasswd file that is not ignored (AUTH-10).
func (a *Authenticator) inHtpasswd(access meta.Access, name string) bool {
	return a.users.snapshot().lines[name] != "" && !access.IgnoresHtpasswd(policy.KindUser+name) && !a.rejectsLine(access, name)
}

// rejectsLine reports whether name has a line in this node's htpasswd file, but is reserved for another user.
func (a *Authenticator) rejectsLine(access meta.Access, name string) bool {
	return access.RejectsLine(policy.KindUser+name, a.memberID(), a.users.snapshot().lines[name])
}

// memberID returns this node's ID in the metadata. It is empty on a standby, whose ID a node of the primary site may have too.
func (a *Authenticator) memberID() string {
	if a.cfg.Standby {
		return ""
	}
	return a.cfg.NodeID
}

// The advice for a name that is reserved for a former user, a renamed user, or a user of a former htpasswd file.
const (
	reservedAdvice = "run `pontoon user confirm NAME` if the name's roles are meant for this person, " +
		"and `pontoon user delete NAME --remove-roles` if they are not; the old line of a deleted user needs a new password, " +
		"and a standby needs a copy of the primary site's file instead"
	renamedAdvice = "give the line another name, or remove the name from the files that grant roles " +
		"and free it with `pontoon user delete NAME --remove-roles`"
	lockedOutAdvice = "run `pontoon user delete NAME --remove-roles` for users who have left, " +
		"and `pontoon user move NAME --source SOURCE` for the others"
)

// checkReservedLines reports the names for which rejectsLine is true, and the users with roles whose file is no longer configured.
func (a *Authenticator) checkReservedLines(context.Context) error {
	var reserved, renamed, lockedOut []string
	a.readLocal(func(access meta.Access) {
		for name := range a.users.snapshot().lines {
			switch {
			case !a.rejectsLine(access, name):
			case access.RenamedTo(policy.KindUser+name) != "":
				renamed = append(renamed, name)
			default:
				reserved = append(reserved, name)
			}
		}
		lockedOut = slices.DeleteFunc(access.ReservedHtpasswdNames(), func(subject string) bool {
			return access.UnsetLine(subject) == "" || access.IsDisabled(subject)
		})
	})
	return cmp.Or(
		listProblem("htpasswd lines are ignored, because their names belong to other or former users", reserved,
			"remove the lines of users who have left; otherwise "+reservedAdvice+
				"; to replace a person's LDAP or OIDC login, run `pontoon user delete NAME` instead"),
		listProblem("htpasswd lines are ignored, because they have the former names of renamed users", renamed, renamedAdvice),
		listProblem("users with roles cannot log in, because auth.htpasswd was removed", lockedOut,
			lockedOutAdvice+"; `pontoon user move --all-from htpasswd --source SOURCE` moves all, "+
				"and `pontoon user import FILE` makes them local users"),
	)
}

// CheckNewUser rejects a name for a new local user that is invalid, or belongs to a user whom the metadata may not know yet.
// An unavailable LDAP directory is no error, because operators need a local user most during such an outage.
func (a *Authenticator) CheckNewUser(ctx context.Context, name string) error {
	if !a.supportsLocal() {
		return errNoLocalUsers
	}
	isInvisible := func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }
	if !validUser(name) || policy.CheckSubject(policy.KindUser+name) != nil || strings.ContainsFunc(name, isInvisible) {
		return badRequest("%w", field.Errorf("name", "got %.80q, expected 1 to %d bytes without spaces or colons", name, maxUser))
	}
	inFile := false
	a.readLocal(func(access meta.Access) { inFile = a.inHtpasswd(access, name) })
	if inFile {
		return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_SECRET,
			"the name %s belongs to a user of the htpasswd file: import the file, or choose another name", name)
	}
	if directory := a.cfg.Elsewhere.Directory; directory != nil {
		if _, err := directory.Lookup(ctx, name); err == nil {
			return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_SECRET,
				"the name %s belongs to a user of the LDAP directory: choose another name", name)
		}
	}
	return nil
}

// CheckHash returns an error unless hash is a result of HashPassword or a bcrypt hash. The error does not contain the hash.
func CheckHash(hash string) error {
	if passwords.Hash(hash).Scheme() == "" {
		return errors.New("expected a hash that `pontoon setup` wrote, or a bcrypt hash ($2y$…) with a cost from 4 to 16")
	}
	return nil
}

// SealHash encrypts a hash that CheckHash accepts, for the row of a local user.
func SealHash(sealer Sealer, subject, hash string) (*metav1.Password, error) {
	sealed, err := sealer.Seal(meta.PasswordPurpose(subject), []byte(hash))
	if err != nil {
		return nil, fmt.Errorf("encrypt the password hash of %s: %w", subject, err)
	}
	return &metav1.Password{Scheme: passwords.Hash(hash).Scheme(), Sealed: sealed}, nil
}
