package remotes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/notice"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// resealInterval is how often the leader checks its local state for passwords that are encrypted with an old cluster
// secret.
const resealInterval = 15 * time.Second

// sealPurpose binds an encrypted password to the remote's name, URL and user (REMOTES-2).
func sealPurpose(row *metav1.Remote) string {
	return fmt.Sprintf("remote %q %q %q", row.GetName(), row.GetUrl(), row.GetUser())
}

func (r *Remotes) password(row *metav1.Remote) (string, error) {
	if meta.RemotePasswordRevoked(row) {
		return "", fmt.Errorf("the password of remote %s was revoked with the user who stored it: set a different password", row.GetName())
	}
	return r.decryptPassword(row)
}

func (r *Remotes) decryptPassword(row *metav1.Remote) (string, error) {
	if len(row.GetSealed()) == 0 {
		return "", nil
	}
	plain, _, err := r.cfg.Keys.Unseal(sealPurpose(row), row.GetSealed())
	if err != nil {
		return "", fmt.Errorf("the password of remote %s is encrypted with another cluster secret: "+
			"set the password again, or add that secret as a line of cluster.secretfile", row.GetName())
	}
	return string(plain), nil
}

// Lead is the leader job that re-encrypts passwords and client keys after a rotation of the cluster secret. It runs until
// ctx is done.
func (r *Remotes) Lead(ctx context.Context) error {
	health.Watch(ctx, func(context.Context) error { return notice.Problems(r.LocalNotices()...) })
	for warned := false; pace.Wait(ctx, resealInterval); {
		err := r.reseal(ctx)
		if err != nil && !warned && ctx.Err() == nil {
			r.cfg.Log.Warn("failed to re-encrypt the passwords and client keys of remotes; retrying", "error", err)
		}
		warned = err != nil
		health.Done(ctx, err, time.Now().Add(resealInterval))
	}
	return nil
}

func (r *Remotes) reseal(ctx context.Context) error {
	var rows []*metav1.Remote
	err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		revoked, revokedErr := v.RevokedRemotes("")
		current, err := v.Remotes()
		rows = slices.Concat(revoked, current)
		return cmp.Or(revokedErr, err)
	})
	if err != nil {
		return err
	}
	for _, row := range rows {
		password, passwordErr := r.resealed(sealPurpose(row), row.GetSealed())
		key, keyErr := r.resealed(keyPurpose(row), row.GetClientCertificate().GetSealedKey())
		err := cmp.Or(passwordErr, keyErr)
		if err == nil && (password != nil || key != nil) {
			if password == nil {
				password = row.GetSealed()
			}
			err = r.propose(ctx, &metav1.ResealRemote{
				Name:            row.GetName(),
				Revision:        row.GetChanged().GetIndex(),
				Sealed:          password,
				SealedClientKey: key,
			})
		}
		if err != nil {
			return fmt.Errorf("remote %s: %w", row.GetName(), err)
		}
	}
	return nil
}

// resealed returns a value encrypted with the current cluster secret, or nil if it needs no change or cannot be decrypted.
func (r *Remotes) resealed(purpose string, sealed []byte) ([]byte, error) {
	plain, stale, _ := r.cfg.Keys.Unseal(purpose, sealed) // Advice reports a value that cannot be decrypted
	if !stale {
		return nil, nil
	}
	return r.cfg.Keys.Seal(purpose, plain)
}

func (r *Remotes) propose(ctx context.Context, c *metav1.ResealRemote) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	_, err := job.Propose(ctx, r.cfg.Ledger, "system:remotes", &metav1.Command{Kind: &metav1.Command_ResealRemote{ResealRemote: c}})
	return err
}
