package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/denials"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// openDenials creates the log of recent denials and serves it to the other nodes.
func (r *registry) openDenials(context.Context) error {
	recent := denials.New(denials.Config{NodeID: r.node.ID(), Ledger: r.ledger, Dial: bulkDialer(r.node)})
	if host := r.node.Transport(); host != nil {
		auditv1.RegisterRecentDenialServiceServer(host.Registrar(), recent)
	}
	r.adminConfig.Denials, r.listener.config.OnDenial = recent, recent.Add
	return nil
}
