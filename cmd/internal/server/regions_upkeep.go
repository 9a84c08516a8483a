package server

import (
	"context"
	"math"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionalStores returns the regional stores that may hold data, the usable ones first. It returns none if this node's store
// is the only one, because storeIdentity then checks it.
func (r *registry) regionalStores(ctx context.Context) []replica.RegionStore {
	if r.regions == nil {
		return nil
	}
	all := r.regions.Stores(ctx)
	if len(all) == 1 && all[0].Region == r.regions.Home() {
		return nil
	}
	isNew := func(s replica.RegionStore) bool { return s.State == metav1.RegionStoreState_REGION_STORE_STATE_NEW }
	return slices.DeleteFunc(all, isNew)
}

// regionMark is the ownership marker of a regional store. It implements gc.Mark.
type regionMark struct {
	gc   *garbageCollection
	held *owner.HeldMark
	// store is the name in allStores.
	store string
}

func (m regionMark) Raise(ctx context.Context, sweptThrough uint64) error {
	return m.gc.raiseMark(ctx, m.store, m.held, sweptThrough)
}

func (m regionMark) owns(ctx context.Context) error { return unlessPostponed(m.Raise(ctx, 0)) }

// openRegionalGC lets garbage collection use every regional store.
func (r *registry) openRegionalGC() {
	g := r.gc
	g.regionMarks = map[string]regionMark{}
	for name, s := range r.regionStores {
		held := g.mark
		if name != r.cfg.Cluster.Region {
			held = owner.NewHeldMark(s.objects, g.ownership, r.log.With("store_region", name))
		}
		g.regionMarks[name] = regionMark{g, held, s.location}
	}
	g.regions = r.regionsForGC
}

func (r *registry) regionsForGC(ctx context.Context) (all []gc.Region) {
	for _, s := range r.regionalStores(ctx) {
		region := gc.Region{Name: s.Region, Err: s.Err}
		if s.Err == nil {
			region.Store, region.Mark = r.faults.Store("gc", r.regionStores[s.Region].blobs), r.gc.regionMarks[s.Region]
			region.Applied = func(ctx context.Context) uint64 { return appliedIn(r.node.Status(ctx).Members, s.Region) }
			region.DropCopy = func(ctx context.Context, d meta.Digest, key string, size int64) error {
				return r.regions.NoteDamaged(ctx, s.ID, paced.Layer{Key: key, Digest: d.String(), Size: size})
			}
		}
		all = append(all, region)
	}
	return all
}

// appliedIn returns the lowest applied index of a region's members that respond, or 0 if it has members and none responds. A
// single silent node does not hold deletions back: as with one store, only gc.delay protects its pulls.
func appliedIn(members []cluster.Member, region string) uint64 {
	lowest, silent := uint64(math.MaxUint64), false
	for _, m := range members {
		switch {
		case m.GetRegion() != region:
		case m.Reachable:
			lowest = min(lowest, m.Applied)
		default:
			silent = true
		}
	}
	if silent && lowest == math.MaxUint64 {
		return 0
	}
	return lowest
}

// openRegionalArchive returns the archive that keeps backups and the audit log in every region, and registers its job. It uses
// home, the archive in this node's store, while no regional store is usable, as before the first is added.
func (r *registry) openRegionalArchive(home blobs.Archive) blobs.Archive {
	archive := &backup.Regional{Logger: r.log, Available: func(ctx context.Context) (all []backup.Region) {
		for _, s := range r.regionalStores(ctx) {
			if s.Err == nil {
				all = append(all, backup.Region{Name: s.Region, ID: s.ID, Archive: s.Archive, Owns: r.gc.regionMarks[s.Region].owns})
			}
		}
		if len(all) == 0 {
			all = append(all, backup.Region{Name: r.cfg.Cluster.Region, Archive: home, Owns: r.gc.checkOwner})
		}
		return all
	}}
	addLeaderJob(r.node, "region-backups", func(ctx context.Context) error { return archive.Run(ctx, r.backup.job, r.backup.keys) })
	return archive
}

// backupCopiesPending implements replica.RegionsConfig.BackupsPending.
func (r *registry) backupCopiesPending(ctx context.Context) bool {
	archive, regional := r.backup.archive.(*backup.Regional)
	return regional && archive.Pending(ctx)
}

// isCopyingBackups reports whether a verification should wait for copies of backups.
func (r *registry) isCopyingBackups(ctx context.Context) bool {
	archive, regional := r.backup.archive.(*backup.Regional)
	return regional && archive.Pending(ctx) && !archive.Damaged()
}
