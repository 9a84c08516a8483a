package meta

import (
	"bytes"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A remote whose password or client key is revoked cannot be used until it gets a different secret. If it connected anonymously
// instead, mirrors and proxies could take private images for deleted. The encrypted value is kept, so that it is recognized when
// an apply supplies it again, even after the remote was changed or deleted.

// revokedMarker is the actor of an additional issuer that marks a secret as revoked. Like all issuers, it lasts as long as the value.
const revokedMarker = "system:revoked"

func hasRevokedMarker(issuers []*metav1.Stamp) bool {
	return slices.ContainsFunc(issuers, func(s *metav1.Stamp) bool { return s.GetActor() == revokedMarker })
}

// RemotePasswordRevoked reports whether the password of a remote was revoked.
func RemotePasswordRevoked(row *metav1.Remote) bool {
	return hasRevokedMarker(row.GetPasswordIssuers())
}

// RemoteKeyRevoked reports whether the client key of a remote was revoked.
func RemoteKeyRevoked(row *metav1.Remote) bool {
	return hasRevokedMarker(row.GetClientCertificate().GetKeyIssuers())
}

// RevokeRemoteLogin returns a copy of a remote in which each secret with a matching issuer is revoked, or nil if there is no such
// secret. It ignores inferred issuers.
func RevokeRemoteLogin(row *metav1.Remote, matches func(issuer *metav1.Stamp) bool) *metav1.Remote {
	return revokeRemoteSecrets(row, func(_ remoteSecretField, issuer *metav1.Stamp) bool {
		return !isInferredIssuer(issuer) && matches(issuer)
	})
}

func revokeRemoteSecrets(row *metav1.Remote, matches func(remoteSecretField, *metav1.Stamp) bool) *metav1.Remote {
	next := proto.CloneOf(row)
	revoke := func(field remoteSecretField, into *[]*metav1.Stamp) {
		issuers := field(next).validIssuers()
		if slices.ContainsFunc(issuers, func(issuer *metav1.Stamp) bool { return matches(field, issuer) }) {
			*into = slices.Concat(issuers, []*metav1.Stamp{{Actor: revokedMarker}})
		}
	}
	revoke(remotePassword, &next.PasswordIssuers)
	if c := next.GetClientCertificate(); c != nil {
		revoke(remoteClientKey, &c.KeyIssuers)
	}
	if proto.Equal(next, row) {
		return nil
	}
	return next
}

// recordRevokedLogins records that a subject's secrets in remotes are revoked, because a remote may be changed or deleted before a
// restore. scope is the name of a remote, or a result of RemoteOwners.
func (t *change) recordRevokedLogins(scope, subject string) {
	if t.system.GetVersion() >= version12 {
		key := addName(nameKey(nil, rangeRevokedLogin, scope), subject)
		t.put(binary.BigEndian.AppendUint64(key, uint64(len(t.namePeriods(subject)))), &metav1.Stamp{Index: t.index, Actor: subject})
	}
}

// recordRevocation records the secrets of old that row revokes, and their issuers.
func (t remotes) recordRevocation(old, row *metav1.Remote) {
	for _, field := range []remoteSecretField{remotePassword, remoteClientKey} {
		issuers := field(old).validIssuers()
		if !hasRevokedMarker(field(row).issuers) || !slices.ContainsFunc(issuers, field(row).hasIssuer) {
			continue
		}
		for _, issuer := range issuers {
			t.tx.recordRevokedLogins(row.GetName(), t.tx.access().ActorNow(issuer))
		}
		t.tx.put(revokedRemoteKey(row.GetName(), row.GetChanged().GetIndex()), row)
	}
}

func revokedRemoteKey(name string, revision uint64) []byte {
	return binary.BigEndian.AppendUint64(nameKey(nil, rangeRevokedRemote, name), revision)
}

// RevokedRemotes returns the revisions of a remote in which a secret was revoked. If name is empty, it returns those of all remotes.
func (v *View) RevokedRemotes(name string) ([]*metav1.Remote, error) {
	prefix := prefixKey(nil, rangeRevokedRemote)
	if name != "" {
		prefix = addName(prefix, name)
	}
	return allRows[metav1.Remote](&v.rows, prefix), v.err
}

// loginsRevokedAfter returns the revocations of secrets in remotes after a log index, by scope. Their actors are the revoked subjects.
func (r *rows) loginsRevokedAfter(index uint64) map[string][]*metav1.Stamp {
	revocations, prefix := map[string][]*metav1.Stamp{}, prefixKey(nil, rangeRevokedLogin)
	r.scan(prefix, nil, func(k, value []byte) bool {
		scope, _ := cutName(k[len(prefix):])
		stamp := &metav1.Stamp{}
		if r.decode(k, value, stamp) && stamp.GetIndex() > index {
			revocations[scope] = append(revocations[scope], stamp)
		}
		return true
	})
	return revocations
}

// isRevokedBy reports whether a revocation applies to an issuer. A user who is already deleted is revoked by the last name.
func (a Access) isRevokedBy(issuer, revocation *metav1.Stamp) bool {
	last, deleted := a.r.followUser(issuer.GetActor(), issuer.GetIndex())
	if deleted && last == revocation.GetActor() {
		return true
	}
	return a.ActorNow(issuer) == a.ActorNow(revocation)
}

// revokeRemoteLogins revokes the restored passwords and client keys whose issuers were revoked after the restored point. A secret
// that the newest state still has keeps its status there, because a hand-over leaves it valid.
func (r *restorer) revokeRemoteLogins(newest *rows) {
	row, revoked := &metav1.Remote{}, newest.loginsRevokedAfter(r.from)
	revokedLater := func(field remoteSecretField, issuer *metav1.Stamp) bool {
		name := row.GetName()
		later := field(newest.remote(name))
		if bytes.Equal(later.sealed, field(row).sealed) || later.hasIssuer(issuer) {
			return hasRevokedMarker(later.issuers)
		}
		if isInferredIssuer(issuer) && len(revoked[name]) > 0 {
			return true
		}
		revocations := slices.Concat(revoked[name], revoked[RemoteOwners(name)], revoked[policy.Everything])
		return slices.ContainsFunc(revocations, func(s *metav1.Stamp) bool { return Access{r: newest}.isRevokedBy(issuer, s) })
	}
	r.each(rangeRemote, row, func(key []byte) {
		if next := revokeRemoteSecrets(row, revokedLater); next != nil {
			r.put(key, next)
			r.put(revokedRemoteKey(next.GetName(), next.GetChanged().GetIndex()), next)
		}
	})
}
