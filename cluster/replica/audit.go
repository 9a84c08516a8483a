package replica

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
)

// CopyAuditLog copies the archived audit segments with a prefix now, instead of at the leader's next interval. Any node may call it.
func (r *Replica) CopyAuditLog(ctx context.Context, prefix string) error {
	m, _, err := r.readMarker(ctx, false)
	if err != nil {
		return fmt.Errorf("read the replica's ownership marker: %w", err)
	}
	err = r.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		system, err := v.System()
		if err == nil && !m.Owner.Same(owner.OwnershipOf(system)) {
			return foreignError(m)
		}
		return err
	})
	if err != nil {
		return err
	}
	copier := backup.Copier{From: r.cfg.Primary.Archive, To: r.cfg.Replica.Archive, Keys: r.cfg.BackupKeys}
	return copier.CopyMissing(ctx, prefix, func(string) bool { return true }, nil)
}
