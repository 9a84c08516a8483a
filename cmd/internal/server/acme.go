package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/acme"
)

// openACME sets up the certificate of http.tls.letsencrypt and registers the leader job that orders and renews it.
func (r *registry) openACME(ctx context.Context) error {
	c, err := r.cfg.ForACME(r.log)
	if err != nil {
		return err
	}
	c.Ledger, c.Sealer = r.ledger, r.secrets.trust
	r.acme = acme.Open(ctx, c)
	addLeaderJob(r.node, "acme", r.acme.Lead)
	return nil
}
