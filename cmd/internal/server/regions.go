package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openRegionStores opens the stores of the other regions. It sends no request, so an unreachable region does not delay the start.
func (r *registry) openRegionStores(ctx context.Context) error {
	if len(r.cfg.Regions) == 0 {
		return nil
	}
	r.regionStores = map[string]*store{r.cfg.Cluster.Region: r.store}
	for _, c := range r.cfg.OtherRegions() {
		s, err := openDriver(ctx, c.Storage, c.Section, storageMetrics{r.metrics, "region-" + c.Name}, true, r.log.With("region", c.Name))
		if err != nil {
			return err
		}
		s.blobs = ahead.Without(s.blobs) // Read-ahead discards bytes, and traffic between regions is charged.
		r.regionStores[c.Name] = s
	}
	return nil
}

func (r *registry) closeRegionStores() (err error) {
	for _, s := range r.regionStores {
		if s != r.store {
			err = errors.Join(err, s.close())
		}
	}
	return err
}

// openRegions creates the node's access to the regional stores, if any are configured, and registers its leader job.
func (r *registry) openRegions(context.Context) error {
	home, configured := r.cfg.Region(r.cfg.Cluster.Region)
	if !configured {
		return nil
	}
	stores := map[string]replica.Store{}
	for region, s := range r.regionStores {
		adapter := s.forReplica()
		adapter.Objects = s.markers // Probes must not consume injected faults.
		stores[region] = adapter
	}
	r.regions = replica.NewRegions(replica.RegionsConfig{
		Ledger:         r.ledger,
		StoreName:      r.store.name,
		Home:           home.Name,
		Stores:         stores,
		Claim:          func(ctx context.Context, region string) error { return r.gc.claimStore(ctx, r.regionStores[region]) },
		BackupsPending: r.backupCopiesPending,
		Imported:       r.ImportedInRegion,
		HasBadLayers:   r.regionHasBadLayers,
		ProbeWrite:     r.probeRegionWrite,
		RejectedWrite:  func(region string) error { return r.regionStores[region].health.rejectedWrite() },
		Peers:          regionPeers{r.node},
		Cache:          func() *cache.Cache { return r.cache },
		BytesPerSecond: home.Bandwidth,
		Log:            r.log,
	})
	if host := r.node.Transport(); host != nil {
		clusterv1.RegisterRegionCopyServiceServer(host.Registrar(), r.regions.Service())
	}
	addLeaderJob(r.node, "region-fill", r.regions.Lead)
	return nil
}

func (r *registry) probeRegionWrite(ctx context.Context, region string) error {
	system, err := r.node.System()
	if err != nil {
		return err
	}
	if r.regionStores[region].markers.StoresProbes() {
		return nil // Only real writes then show a problem.
	}
	return r.regionStores[region].probeWrite(ctx, system.GetEpoch())
}

func (r *registry) addRegionJobs() {
	if r.regions != nil {
		r.addNodeJob(untilDrained, "region-stores", r.regions.Run)
	}
}

// configureRegionalPulls makes the registry API hold back the tags that a cut-off region cannot serve, and leave a damaged copy
// to r.regions instead of marking its blob as lost.
func (r *registry) configureRegionalPulls(c *oci.Config) {
	if r.regions == nil {
		return
	}
	c.Ledger = r.regions.HoldingTags(c.Ledger)
	c.Elsewhere = func(ctx context.Context, key string, size int64) error {
		if r.regions.Suspect(ctx, key) {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_COPIES,
				"this region's copy of the blob is damaged: retry the request, which then reads another copy")
		}
		return r.checkNotElsewhere(ctx, key, size)
	}
}

// checkHomeStore implements owner.Cluster.Regional. A node without regional settings is assumed to use the first store.
func (r *registry) checkHomeStore(ctx context.Context, marked bool) (decided bool, problem string) {
	var stores meta.RegionStores
	_ = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // Health checks report an unreadable state.
		stores = v.RegionStores()
		return nil
	})
	region := r.cfg.Cluster.Region
	home := stores.Named(region)
	switch several := len(stores.GetStores()) > 1; {
	case !stores.Enabled():
		return false, ""
	case r.regions == nil && (several || stores.WithID(0) == nil):
		return true, "the cluster has regional stores: add the list `regions` to this node's settings, and restart it"
	case r.regions != nil && home == nil:
		return true, fmt.Sprintf("the store of region %s is not part of the cluster: run `pontoon region add %[1]s`", region)
	case !several:
		return false, ""
	case home.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_NEW:
		return true, fmt.Sprintf("the store of region %s was declared lost, and is not refilling yet: see `pontoon region list`", region)
	case !marked:
		return true, fmt.Sprintf("the store of region %s lacks the cluster's ownership marker: %s "+
			"If it was emptied, see `pontoon region declare-lost --help`", region, r.store.question)
	}
	return true, ""
}

// regionPeers implements replica.RegionPeers.
type regionPeers struct{ node *cluster.Node }

func (p regionPeers) Self() string { return p.node.ID() }

func (p regionPeers) Nodes(region string) (live []string, hasMembers bool) {
	var members []*metav1.Node
	err := p.node.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) {
		members, err = v.Nodes()
		return err
	})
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
