package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openRegions creates the node's access to the regional stores, if any are configured, and registers its leader job.
func (m *Member) openRegions() {
	home, configured := m.cfg.Region(m.cfg.Cluster.Region)
	if !configured {
		return
	}
	stores, bandwidth := map[string]replica.Store{}, map[string]int64{}
	for region, s := range m.Stores.Regional {
		adapter := s.forReplica()
		adapter.Objects = s.markers // Probes must not consume injected faults.
		settings, _ := m.cfg.Region(region)
		stores[region], bandwidth[region] = adapter, settings.Bandwidth
	}
	probeWrite := func(ctx context.Context, region string) error {
		system, err := m.node.System()
		if err != nil {
			return err
		}
		s := m.Stores.Regional[region]
		defer s.retestUploads(ctx, system.GetEpoch()) // last, because it may use up the timeout
		if s.markers.StoresProbes() {                 // Only real writes and the rarer probes of the node's own store then show a problem.
			return s.health.probeError()
		}
		return s.probeWrite(ctx, system.GetEpoch())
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
		LastDamage:     m.Inventory.lastDamageInRegion,
		ProbeWrite:     probeWrite,
		CopyFailed:     func(region string) { m.Stores.Regional[region].uploads.copyFailed.Store(true) },
		RejectedWrite: func(region string) error {
			s := m.Stores.Regional[region]
			return cmp.Or(s.health.rejectedWrite(), s.uploads.problem())
		},
		Peers:     regionPeers{m.node},
		Cache:     func() *cache.Cache { return m.Cache },
		Bandwidth: bandwidth,
		Log:       m.log,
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
	case m.Regions == nil && !several && stores.WithID(0) == nil:
		return true, fmt.Sprintf("the cluster uses the store of region %s: add `regions` to this node's settings, and restart it; "+
			"if the storage section names that store, run `pontoon region remove %[1]s --force` instead", stores.GetStores()[0].GetRegion())
	case m.Regions == nil && several:
		return true, "the cluster has regional stores: add the list `regions` to this node's settings, and restart it"
	case m.Regions != nil && home == nil:
		return true, fmt.Sprintf("the store of region %s is not part of the cluster: run `pontoon region add %[1]s`", region)
	case !several:
		return false, ""
	case home.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_NEW:
		return true, fmt.Sprintf("the store of region %s was declared lost, and is not refilling yet: see `pontoon region list`", region)
	case !marked:
		return true, fmt.Sprintf("the store of region %s lacks the cluster's ownership marker: %s "+
			"If it was emptied, see `pontoon region declare-lost --help`. If it is intact, run `pontoon gc take-ownership`",
			region, m.Stores.First.question)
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

// CheckNotIsolated returns an error while clients should use another region, although this node serves the layers that it has.
func (m *Member) CheckNotIsolated() error {
	if m.Regions == nil || !m.Regions.Isolated() {
		return nil
	}
	return errors.New("this node reaches no other region's store, and other regions do not reach its store: check the network")
}
