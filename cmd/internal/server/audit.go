package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// openAudit opens the audit log and serves it to the other nodes.
func (r *registry) openAudit(context.Context) error {
	c, err := r.cfg.ForAudit(r.process.Stdout, r.log)
	if err != nil {
		return err
	}
	c.NodeID, c.Ledger, c.Ending = r.node.ID(), r.ledger, r.node.Ending()
	c.NodeName, c.AdminActions = r.cfg.Cluster.NodeName, admin.AuditActions()
	// Names are unique per node, so conditional writes are not needed.
	c.Archive, c.Owns = r.backup.decrypted(r.backup.archive), r.gc.checkMayDelete
	if c.Archive == nil || !backupsFollowLayers(r.cfg) {
		c.Inherited = r.backup.decrypted(r.store.archive)
	}
	if guard := r.pause(); guard != nil {
		c.IsGuest = guard.IsGuest
	}
	if r.hasReplica() {
		c.Replicate = func(ctx context.Context, prefix string) error { return r.currentReplica().CopyAuditLog(ctx, prefix) }
	}
	host := r.node.Transport()
	if host != nil {
		c.Dial = func(node string) (grpc.ClientConnInterface, error) { return host.Conn(node, transport.Bulk) }
	}
	if r.audit, err = audit.Open(c); err != nil {
		return fmt.Errorf("open audit.directory: %w", err)
	}
	if host != nil {
		r.audit.Serve(host.Registrar())
	}
	r.openDenials(c.Dial)
	return r.metrics.WatchAudit(r.audit.Figures, r.audit.Lag)
}
