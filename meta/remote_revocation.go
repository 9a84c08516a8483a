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
// an apply supplies it again.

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

// recordRevokedIssuers records the issuers of the secrets that row revokes.
func (t remotes) recordRevokedIssuers(old, row *metav1.Remote) {
	for _, field := range []remoteSecretField{remotePassword, remoteClientKey} {
		if !hasRevokedMarker(field(row).issuers) {
			continue
		}
		for _, issuer := range field(old).validIssuers() {
			t.tx.recordRevokedLogins(row.GetName(), t.tx.access().ActorNow(issuer))
		}
	}
}

// loginsRevokedAfter returns the present names of the subjects whose secrets in remotes were revoked after a log index, by scope.
func (r *rows) loginsRevokedAfter(index uint64) map[string][]string {
	subjects, prefix := map[string][]string{}, prefixKey(nil, rangeRevokedLogin)
	r.scan(prefix, nil, func(k, value []byte) bool {
		scope, _ := cutName(k[len(prefix):])
		stamp := &metav1.Stamp{}
		if r.decode(k, value, stamp) && stamp.GetIndex() > index {
			subjects[scope] = append(subjects[scope], Access{r: r}.ActorNow(stamp))
		}
		return true
	})
	return subjects
}

// revokeRemoteLogins revokes the restored passwords and client keys whose issuers were revoked after the restored point. A secret
// that the newest state still has keeps its status there, because a hand-over leaves it valid.
func (r *restorer) revokeRemoteLogins(newest *rows) {
	row, revoked := &metav1.Remote{}, newest.loginsRevokedAfter(r.from)
	revokedLater := func(field remoteSecretField, issuer *metav1.Stamp) bool {
		name := row.GetName()
		later := field(newest.remote(name))
		sameChange := func(s *metav1.Stamp) bool { return proto.Equal(s, issuer) }
		if bytes.Equal(later.sealed, field(row).sealed) || slices.ContainsFunc(later.issuers, sameChange) {
			return hasRevokedMarker(later.issuers)
		}
		if isInferredIssuer(issuer) && len(revoked[name]) > 0 {
			return true
		}
		subjects := slices.Concat(revoked[name], revoked[RemoteOwners(name)], revoked[policy.Everything])
		return slices.Contains(subjects, Access{r: newest}.ActorNow(issuer))
	}
	r.each(rangeRemote, row, func(key []byte) {
		if next := revokeRemoteSecrets(row, revokedLater); next != nil {
			r.put(key, next)
		}
	})
}
