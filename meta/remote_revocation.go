package meta

import (
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A remote whose password or client key is revoked keeps its user or certificate, and cannot be used until it gets a new secret.
// If it connected anonymously instead, mirrors and proxies could take private images for deleted.

// RemotePasswordRevoked reports whether the password of a remote was revoked.
func RemotePasswordRevoked(row *metav1.Remote) bool {
	return row.GetUser() != "" && len(row.GetSealed()) == 0
}

// RemoteKeyRevoked reports whether the client key of a remote was revoked.
func RemoteKeyRevoked(row *metav1.Remote) bool {
	return row.GetClientCertificate() != nil && len(row.GetClientCertificate().GetSealedKey()) == 0
}

// RevokeRemoteLogin returns a copy of a remote without each secret that has a matching issuer, or nil if there is no such secret.
// It keeps a secret from before version 12, whose issuer is not recorded.
func RevokeRemoteLogin(row *metav1.Remote, matches func(issuer *metav1.Stamp) bool) *metav1.Remote {
	next := proto.CloneOf(row)
	if slices.ContainsFunc(next.GetPasswordIssuers(), matches) {
		next.Sealed, next.PasswordIssuers = nil, nil
	}
	if c := next.GetClientCertificate(); slices.ContainsFunc(c.GetKeyIssuers(), matches) {
		c.SealedKey, c.KeyIssuers = nil, nil
	}
	if proto.Equal(next, row) {
		return nil
	}
	return next
}

func revokedLoginKey(row *metav1.Remote, issuer *metav1.Stamp) []byte {
	return addName(nameKey(nil, rangeRevokedLogin, row.GetName()), issuer.GetActor())
}

// recordRevokedLogin records the issuers of the secrets that row revokes, because the remote may be changed or deleted before a restore.
func (t remotes) recordRevokedLogin(old, row *metav1.Remote) {
	var issuers []*metav1.Stamp // there are none before version 12
	if RemotePasswordRevoked(row) {
		issuers = append(issuers, old.GetPasswordIssuers()...)
	}
	if RemoteKeyRevoked(row) {
		issuers = append(issuers, old.GetClientCertificate().GetKeyIssuers()...)
	}
	for _, issuer := range issuers {
		t.tx.put(revokedLoginKey(row, issuer), t.tx.stamp())
	}
}

// revokeRemoteLogins repeats the revocations of passwords and client keys that followed the restored point.
func (r *restorer) revokeRemoteLogins(newest *rows) {
	row := &metav1.Remote{}
	revokedLater := func(issuer *metav1.Stamp) bool {
		return lookup[metav1.Stamp](newest, revokedLoginKey(row, issuer)).GetIndex() > r.from
	}
	r.each(rangeRemote, row, func(key []byte) {
		if next := RevokeRemoteLogin(row, revokedLater); next != nil {
			r.put(key, next)
		}
	})
}
