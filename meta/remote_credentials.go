package meta

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// CheckRemoteVersion calls CheckOptions for a remote.
func (v *View) CheckRemoteVersion(row *metav1.Remote) error {
	return CheckOptions(row, v.system.GetVersion())
}

// mayUseNodeCredentials authorizes the replacement of old, which may be nil, by row. The nodes' AWS credentials belong to
// the cluster, so only an admin of ** decides where their tokens are sent. Other owners of such a remote may change its
// rate limits.
func (t remotes) mayUseNodeCredentials(old, row *metav1.Remote) error {
	if t.tx.system.GetVersion() < version10 || t.tx.rights.Allows(policy.Administer, policy.Everything) {
		return nil
	}
	switch {
	case old.GetEcr() == nil && row.GetEcr() != nil:
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_REMOTE,
			"remote %s: only an admin of ** can let a remote use the nodes' AWS credentials: ask one, or use a user and a password",
			row.GetName()).See("user", "password")
	case old.GetEcr() != nil && old.GetUrl() != row.GetUrl(),
		row.GetEcr() != nil && !proto.Equal(restrictedFields(old), restrictedFields(row)):
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_REMOTE,
			"remote %s: uses the nodes' AWS credentials, so only an admin of ** can change more than its request and bandwidth limits",
			row.GetName()).See("requests_per_second", "bytes_per_second")
	case row.GetEcr() == nil:
		return t.tx.mayDropRemoteLogin(old)
	}
	return nil
}

// restrictedFields returns a remote without the fields that every owner may change, so that a new field is restricted by
// default.
func restrictedFields(row *metav1.Remote) *metav1.Remote {
	row = proto.CloneOf(row)
	row.RequestsPerSecond, row.BytesPerSecond, row.Changed, row.PasswordIssuers = 0, 0, nil, nil
	if c := row.GetClientCertificate(); c != nil {
		c.SealedKey = nil // ResealRemote changes it without a new revision
		c.KeyIssuers = nil
	}
	return row
}

// eventSubject describes a stored remote for the audit log, including the credentials that are not the remote's own.
func (t remotes) eventSubject(row *metav1.Remote) string {
	subject := row.GetName() + " " + clip(row.GetUrl())
	if e := row.GetEcr(); e != nil && t.tx.system.GetVersion() >= version10 {
		subject += " ecr"
		if e.GetRole() != "" {
			subject += " " + clip(e.GetRole())
		}
	}
	return subject
}

// sealedValues returns the encrypted password and client key of a remote, if they are set.
func sealedValues(row *metav1.Remote) (values [][]byte) {
	for _, sealed := range [][]byte{row.GetSealed(), row.GetClientCertificate().GetSealedKey()} {
		if len(sealed) > 0 {
			values = append(values, sealed)
		}
	}
	return values
}

// RemoteIssuers returns the changes in which subjects supplied the present password or client key of a remote, unless it is revoked.
// For a value from before version 12, it infers the issuer from the last change.
func RemoteIssuers(row *metav1.Remote) []*metav1.Stamp {
	return slices.Concat(remotePassword(row).validIssuers(), remoteClientKey(row).validIssuers())
}

// remoteSecret is the password or the client key of a remote.
type remoteSecret struct {
	sealed  []byte
	issuers []*metav1.Stamp
}

// remoteSecretField is remotePassword or remoteClientKey.
type remoteSecretField func(*metav1.Remote) remoteSecret

func remotePassword(row *metav1.Remote) remoteSecret {
	return remoteSecret{row.GetSealed(), issuersOf(row, row.GetSealed(), row.GetPasswordIssuers())}
}

func remoteClientKey(row *metav1.Remote) remoteSecret {
	c := row.GetClientCertificate()
	return remoteSecret{c.GetSealedKey(), issuersOf(row, c.GetSealedKey(), c.GetKeyIssuers())}
}

// validIssuers returns the issuers, or nil if the secret is revoked.
func (s remoteSecret) validIssuers() []*metav1.Stamp {
	if hasRevokedMarker(s.issuers) {
		return nil
	}
	return s.issuers
}

func (s remoteSecret) hasIssuer(issuer *metav1.Stamp) bool {
	return slices.ContainsFunc(s.issuers, func(other *metav1.Stamp) bool { return proto.Equal(other, issuer) })
}

// isInferredIssuer reports whether an issuer is only known to have edited the remote. Such a stamp has no time.
func isInferredIssuer(issuer *metav1.Stamp) bool { return issuer.GetWallTime() == 0 }

func issuersOf(row *metav1.Remote, sealed []byte, recorded []*metav1.Stamp) []*metav1.Stamp {
	switch {
	case len(sealed) == 0:
		return nil
	case len(recorded) == 0:
		return []*metav1.Stamp{{Index: row.GetChanged().GetIndex(), Actor: row.GetChanged().GetActor()}}
	}
	return recorded
}

// recordIssuers updates the issuers of row, which replaces old. old is nil for a new remote.
func (t remotes) recordIssuers(old, row *metav1.Remote) {
	if t.tx.system.GetVersion() < version12 {
		return
	}
	update := func(before, after []byte, issuers []*metav1.Stamp) []*metav1.Stamp {
		if bytes.Equal(before, after) || len(after) == 0 {
			return issuersOf(old, after, issuers)
		}
		stamp := t.tx.stamp()
		others := slices.DeleteFunc(issuers, func(s *metav1.Stamp) bool { return s.GetActor() == stamp.GetActor() })
		return append(others, stamp)
	}
	row.PasswordIssuers = update(old.GetSealed(), row.GetSealed(), row.GetPasswordIssuers())
	if c := row.GetClientCertificate(); c != nil {
		c.KeyIssuers = update(old.GetClientCertificate().GetSealedKey(), c.GetSealedKey(), c.GetKeyIssuers())
	}
}
