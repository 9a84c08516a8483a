package meta

import (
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
	if t.tx.system.GetVersion() < versionOfSafeguards || t.tx.rights.Allows(policy.Administer, policy.Everything) {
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
	row.RequestsPerSecond, row.BytesPerSecond, row.Changed = 0, 0, nil
	if c := row.GetClientCertificate(); c != nil {
		c.SealedKey = nil // ResealRemote changes it without a new revision
	}
	return row
}

// eventSubject describes a stored remote for the audit log, including the credentials that are not the remote's own.
func (t remotes) eventSubject(row *metav1.Remote) string {
	subject := row.GetName() + " " + clip(row.GetUrl())
	if e := row.GetEcr(); e != nil && t.tx.system.GetVersion() >= versionOfSafeguards {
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
