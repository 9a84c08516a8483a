package storage

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openRegions creates the node's access to the regional stores, if any are configured, and registers its leader job.
func (m *Member) openRegions() {
	home, configured := m.cfg.Region(m.cfg.Cluster.Region)
	if !configured {
		return
	}
	stores := map[string]replica.Store{}
	for region, s := range m.Stores.Regional {
		adapter := s.forReplica()
		adapter.Objects = s.markers // Probes must not consume injected faults.
		stores[region] = adapter
	}
	probeWrite := func(ctx context.Context, region string) error {
		system, err := m.node.System()
		if err != nil || m.Stores.Regional[region].markers.StoresProbes() { // Only real writes then show a problem.
			return err
		}
		return m.Stores.Regional[region].probeWrite(ctx, system.GetEpoch())
	}
	m.Regions = replica.NewRegions(replica.RegionsConfig{
		Ledger:    m.ledger,
		StoreName: Name,
		Home:      home.Name,
		Stores:    stores,
		Claim: func(ctx context.Context, region string) error {
			return m.Owner.claimStore(ctx, m.Stores.Regional[region])
		},
		BackupsPending: m.backupCopiesPending,
		Imported:       m.Inventory.ImportedInRegion,
		HasBadLayers:   m.Inventory.regionHasBadLayers,
		ProbeWrite:     probeWrite,
		RejectedWrite:  func(region string) error { return m.Stores.Regional[region].health.rejectedWrite() },
		Peers:          regionPeers{m.node},
		Cache:          func() *cache.Cache { return m.Cache },
		BytesPerSecond: home.Bandwidth,
		Log:            m.log,
	})
	if host := m.node.Transport(); host != nil {
		clusterv1.RegisterRegionCopyServiceServer(host.Registrar(), m.Regions.Service())
	}
	addLeaderJob(m.node, "region-fill", m.Regions.Lead)
}

// configureRegionalPulls makes the registry API hold back the tags that a cut-off region cannot serve, and leave a damaged copy
// to m.Regions instead of marking its blob as lost.
func (m *Member) configureRegionalPulls(c *oci.Config) {
	if m.Regions == nil {
		return
	}
	c.Ledger = m.Regions.HoldingTags(c.Ledger)
	c.Elsewhere = func(ctx context.Context, key string, size int64) error {
		if m.Regions.Suspect(ctx, key) {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_COPIES,
				"this region's copy of the blob is damaged: retry the request, which then reads another copy")
		}
		return m.checkNotElsewhere(ctx, key, size)
	}
}

// checkHomeStore implements owner.Cluster.Regional. A node without regional settings is assumed to use the first store.
func (m *Member) checkHomeStore(ctx context.Context, marked bool) (decided bool, problem string) {
	stores, _ := readLocal(ctx, m.node, regionStoresOf) // Health checks report an unreadable state.
	region := m.cfg.Cluster.Region
	home := stores.Named(region)
	switch several := len(stores.GetStores()) > 1; {
	case !stores.Enabled():
		return false, ""
	case m.Regions == nil && (several || stores.WithID(0) == nil):
		return true, "the cluster has regional stores: add the list `regions` to this node's settings, and restart it"
	case m.Regions != nil && home == nil:
		return true, fmt.Sprintf("the store of region %s is not part of the cluster: run `pontoon region add %[1]s`", region)
	case !several:
		return false, ""
	case home.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_NEW:
		return true, fmt.Sprintf("the store of region %s was declared lost, and is not refilling yet: see `pontoon region list`", region)
	case !marked:
		return true, fmt.Sprintf("the store of region %s lacks the cluster's ownership marker: %s "+
			"If it was emptied, see `pontoon region declare-lost --help`", region, m.Stores.First.question)
	}
	return true, ""
}

// regionPeers implements replica.RegionPeers.
type regionPeers struct{ node *cluster.Node }

func (p regionPeers) Self() string { return p.node.ID() }

func (p regionPeers) Nodes(region string) (live []string, hasMembers bool) {
	members, err := readLocal(context.Background(), p.node, (*meta.View).Nodes)
	members = slices.DeleteFunc(members, func(m *metav1.Node) bool { return m.GetRegion() != region })
	alive := livePeers(p.node)
	for _, m := range members {
		if slices.Contains(alive, m.GetId()) {
			live = append(live, m.GetId())
		}
	}
	return live, len(members) > 0 || err != nil
}

func (p regionPeers) Fetch(ctx context.Context, node string, req *clusterv1.FetchRequest) (*clusterv1.FetchResponse, error) {
	conn, err := p.node.Transport().Conn(node, transport.Bulk)
	if err != nil {
		return nil, err
	}
	return clusterv1.NewRegionCopyServiceClient(conn).Fetch(ctx, req)
}

// openRegionStatus adds the regional stores to the health report and the metrics.
func (m *Member) openRegionStatus() error {
	if m.Regions == nil {
		return nil
	}
	addLeaderJob(m.node, "region-copies", func(ctx context.Context) error {
		health.Watch(ctx, func(ctx context.Context) error {
			report, err := m.ReadRegions(ctx)
			return cmp.Or(err, report.Err())
		})
		health.Done(ctx, nil, time.Time{})
		<-ctx.Done()
		return nil
	})
	return m.metrics.WatchRegions(func() metrics.RegionStats {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		report, _ := m.ReadRegions(ctx) // The gauges are absent without it.
		stats := m.Regions.Stats()
		return metrics.RegionStats{Status: report.ListRegionsResponse, CopiedBytes: stats.CopiedBytes, RemoteReads: stats.RemoteReads}
	})
}

// ReadRegions reports on the regional stores from the local state and the last probes. It sends no request.
func (m *Member) ReadRegions(ctx context.Context) (verification.Regions, error) {
	errs, configured := map[string]error{}, map[string]verification.ConfiguredStore{}
	if m.Regions != nil {
		for _, s := range m.Regions.Stores(ctx) {
			errs[s.Region] = cmp.Or(s.Err, s.WriteErr)
		}
	}
	for _, c := range m.cfg.Regions {
		live, hasMembers := regionPeers{m.node}.Nodes(c.Name)
		down := hasMembers && len(live) == 0 && c.Name != m.cfg.Cluster.Region
		configured[c.Name] = verification.ConfiguredStore{Location: c.Storage.Place(), Err: errs[c.Name], NodesDown: down}
	}
	return readLocal(ctx, m.node, func(v *meta.View) (verification.Regions, error) {
		return verification.ReadRegions(v, configured, time.Now())
	})
}

// regionAdvice returns owner.Cluster.RegionAdvice.
func (m *Member) regionAdvice() string {
	if len(m.cfg.Regions) <= 1 {
		return ""
	}
	var names []string
	for _, c := range m.cfg.Regions {
		names = append(names, c.Name)
	}
	return " If this is the store of a new region, run `pontoon region add " + strings.Join(names, " ") + "`."
}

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

// openRegionalArchive returns the archive that keeps backups and the audit log in every region, and registers its job. It uses
// home, the archive in this node's store, while no regional store is usable, as before the first is added.
func (m *Member) openRegionalArchive(home blobs.Archive) blobs.Archive {
	archive := &backup.Regional{Logger: m.log, Available: func(ctx context.Context) (all []backup.Region) {
		for _, s := range m.RegionalStores(ctx) {
			if s.Err == nil {
				all = append(all, backup.Region{Name: s.Region, ID: s.ID, Archive: s.Archive, Owns: m.Owner.RegionCheck(s.Region)})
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
