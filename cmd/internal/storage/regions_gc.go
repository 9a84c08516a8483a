package storage

import (
	"context"
	"math"

	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/meta"
)

func (m *Member) regionsForGC(ctx context.Context) (all []gc.Region) {
	for _, s := range m.RegionalStores(ctx) {
		region := gc.Region{Name: s.Region, Err: s.Err}
		if s.Err == nil {
			region.Store, region.Mark = m.faults.Store("gc", m.Stores.Regional[s.Region].Blobs), m.Owner.regionMarks[s.Region]
			region.Applied = func(ctx context.Context) uint64 { return appliedIn(m.node.Status(ctx).Members, s.Region) }
			region.DropCopy = func(ctx context.Context, d meta.Digest, key string, size int64) error {
				return m.Regions.NoteDamaged(ctx, s.ID, paced.Layer{Key: key, Digest: d.String(), Size: size})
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
