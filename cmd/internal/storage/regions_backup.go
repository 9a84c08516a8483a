package storage

import (
	"context"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
)

// openRegionalArchive returns the archive that keeps backups and the audit log in every region, and registers its job. It uses
// home, the archive in this node's store, while no regional store is usable, as before the first is added.
func (m *Member) openRegionalArchive(home blobs.Archive) blobs.Archive {
	archive := &backup.Regional{Logger: m.log, Available: func(ctx context.Context) (all []backup.Region) {
		for _, s := range m.RegionalStores(ctx) {
			if s.Err == nil {
				all = append(all, backup.Region{
					Name: s.Region, ID: s.ID, Archive: s.Archive, Owns: m.Owner.RegionCheck(s.Region), ReadOnly: !s.Writable(),
					Draining: !acceptsLayers(s),
				})
			}
		}
		if len(all) == 0 {
			all = append(all, backup.Region{Name: m.cfg.Cluster.Region, Archive: home, Owns: m.Owner.CheckOwner})
		}
		return all
	}}
	addLeaderJob(m.node, "region-backups", func(ctx context.Context) error { return archive.Run(ctx, m.Backups.Job, m.Backups.Keys) })
	return archive
}

// backupCopiesPending implements replica.RegionsConfig.BackupsPending.
func (m *Member) backupCopiesPending(ctx context.Context) bool {
	archive, regional := m.Backups.Archive.(*backup.Regional)
	return regional && archive.Pending(ctx)
}

// IsCopyingBackups reports whether a verification should wait for copies of backups.
func (m *Member) IsCopyingBackups(ctx context.Context) bool {
	archive, regional := m.Backups.Archive.(*backup.Regional)
	return regional && archive.Pending(ctx) && !archive.Damaged()
}

// ArchivedOnlyInRegion implements admin.Inventory.
func (in *Inventory) ArchivedOnlyInRegion(ctx context.Context, region string) (int, error) {
	archive, regional := in.member.Backups.Archive.(*backup.Regional)
	if !regional {
		return 0, nil
	}
	return archive.OnlyIn(ctx, in.member.Backups.Job, region)
}

// RepairArchivedFrom implements admin.Inventory.
func (in *Inventory) RepairArchivedFrom(ctx context.Context, region string) error {
	archive, regional := in.member.Backups.Archive.(*backup.Regional)
	if !regional {
		return nil
	}
	return archive.RepairFrom(ctx, in.member.Backups.Job, in.member.Backups.Keys, region)
}
