package server

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/audit"
)

// openAudit opens the audit log and serves it to the other nodes.
func (r *registry) openAudit(context.Context) error {
	c, err := r.cfg.ForAudit(r.process.Stdout, r.log)
	if err != nil {
		return err
	}
	c.NodeID, c.Ledger, c.Ending = r.node.ID(), r.ledger, r.node.Ending()
	c.NodeName, c.AdminActions = r.cfg.Cluster.NodeName, admin.AuditActions()
	r.storage.ConfigureAudit(&c)
	c.Dial = bulkDialer(r.node)
	if r.audit, err = audit.Open(c); err != nil {
		return fmt.Errorf("open audit.directory: %w", err)
	}
	if host := r.node.Transport(); host != nil {
		r.audit.Serve(host.Registrar())
	}
	return r.metrics.WatchAudit(r.audit.Figures, r.audit.Lag)
}
