package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/meta"
)

// openACME gives the node its part in http.tls.letsencrypt.
func (r *registry) openACME(ctx context.Context, ledger meta.Ledger) error {
	c, err := r.cfg.ForACME(r.log)
	if err != nil {
		return err
	}
	c.Ledger, c.Sealer = ledger, r.trust
	r.acme = acme.Open(ctx, c)
	r.node.Lead(cluster.Duty{Name: "acme", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.acme.Lead(ctx) }})
	return nil
}
