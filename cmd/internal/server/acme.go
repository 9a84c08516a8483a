package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/acme"
)

// openACME gives the node its part in http.tls.letsencrypt.
func (r *registry) openACME(ctx context.Context) error {
	c, err := r.cfg.ForACME(r.log)
	if err != nil {
		return err
	}
	c.Ledger, c.Sealer = r.ledger, r.trust
	r.acme = acme.Open(ctx, c)
	addLeaderJob(r.node, "acme", r.acme.Lead)
	return nil
}
