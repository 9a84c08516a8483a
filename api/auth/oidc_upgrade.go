package auth

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// markIssuers records the URLs of the issuers in use until the upgrade is finalized, and deletes them from pending. A node does so once
// after its start, so that nodes with different URLs do not keep replacing each other's records.
func (a *Authenticator) markIssuers(ctx context.Context, pending map[string]string) error {
	for name, url := range pending {
		needed := false
		_ = a.viewLocal(func(v *meta.View) error { // other checks report an unreadable state
			hasMappings := len(v.Access().Rules().Mappings(strings.TrimSuffix(name, meta.PerSite))) > 0
			needed = v.Access().Identities() != nil && (hasMappings || v.Access().IssuerURL(name, math.MaxUint64) != "")
			return nil
		})
		if !needed || a.cfg.Standby {
			continue
		}
		if err := a.markIssuer(ctx, name, url); err != nil {
			return fmt.Errorf("record the URL of the issuer %s: %w", name, err)
		}
		delete(pending, name)
	}
	return nil
}

func (a *Authenticator) markIssuer(ctx context.Context, name, url string) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	var marker *metav1.NotePassword
	err := a.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		marker = v.Access().IssuerMarker(name, url)
		return v.Err()
	})
	if err != nil || marker == nil {
		return err
	}
	// A node would revoke a row with its own ID as an outdated htpasswd line, even after a rollback.
	envelope := &metav1.Envelope{Actor: meta.ActorOf(policy.Identity{Name: "system:auth", Method: "system"}), NodeId: "any node"}
	_, err = a.cfg.Ledger.Propose(ctx, &metav1.Command{Envelope: envelope, Kind: &metav1.Command_NotePassword{NotePassword: marker}})
	return err
}
