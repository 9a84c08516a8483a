package remotes

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// withRevocations returns a remote in which each secret is revoked if its value was revoked in another revision. An apply or a
// restore can bring such a value back, and the state machine cannot compare encrypted values.
func (r *Remotes) withRevocations(ctx context.Context, row *metav1.Remote) (*metav1.Remote, error) {
	if r.cfg.Ledger == nil { // Prepare and Check also work without stored remotes
		return row, nil
	}
	err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		row, err = r.withRevocationsIn(v, row)
		return err
	})
	return row, err
}

func (r *Remotes) withRevocationsIn(v *meta.View, row *metav1.Remote) (*metav1.Remote, error) {
	revisions, err := v.RevokedRemotes(row.GetName())
	if err != nil || len(revisions) == 0 {
		return row, err
	}
	row = proto.CloneOf(row)
	for _, other := range revisions {
		if meta.RemotePasswordRevoked(other) && r.haveSameSecret(row, other, "password") {
			row.PasswordIssuers = other.GetPasswordIssuers()
		}
		if meta.RemoteKeyRevoked(other) && r.haveSameSecret(row, other, "client_key") {
			row.ClientCertificate.KeyIssuers = other.GetClientCertificate().GetKeyIssuers()
		}
	}
	return row, nil
}

func (r *Remotes) haveSameSecret(a, b *metav1.Remote, field string) bool {
	value, err := r.secret(a, field)
	return err == nil && value != "" && r.HasSecret(b, field, value)
}
