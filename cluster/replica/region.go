package replica

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// RegionsConfig configures Regions. All fields are required unless they have a default.
type RegionsConfig struct {
	Ledger meta.Ledger
	// StoreName is the name that all regional stores have in the metadata.
	StoreName string
	// Home is this node's region. Stores holds the configured stores by region, including that of Home.
	Home   string
	Stores map[string]Store
	// Claim writes this cluster's ownership marker to a region's store, unless it is there.
	Claim func(ctx context.Context, region string) error
	// BackupsPending reports whether a usable store may lack backups or audit records that another has. Only Lead calls it.
	BackupsPending func(context.Context) bool
	// Imported returns the imported stores that serve layers from a region's bucket or directory. By default there are none.
	Imported func(ctx context.Context, region string) ([]string, error)
	// LastDamage returns when a verification last found new damage in a region's store, and whether the store still fails
	// its verification. By default none has failed.
	LastDamage func(ctx context.Context, region string) (found time.Time, isCurrent bool)
	// ProbeWrite tests that a region's store accepts writes, and RejectedWrite returns why it has recently rejected an upload.
	// By default, all stores accept writes.
	ProbeWrite    func(ctx context.Context, region string) error
	RejectedWrite func(region string) error
	// CopyFailed is called when a layer could not be copied to a region, so that ProbeWrite tests a layer. It may be nil.
	CopyFailed func(region string)
	Peers      RegionPeers
	// Cache returns the cache whose disk holds a layer while it is copied. It is not called before Run.
	Cache func() *cache.Cache
	// BytesPerSecond limits the rate at which this node copies the layers of a fill or repair. 0 means no limit.
	BytesPerSecond int64
	// Bandwidth replaces BytesPerSecond for the copies to some regions. It may be nil.
	Bandwidth map[string]int64
	Log       *slog.Logger
}

// RegionPeers connects to the cluster's nodes. It must be safe for concurrent use.
type RegionPeers interface {
	// Self returns this node's ID.
	Self() string
	// Nodes returns the IDs of a region's other nodes that appear to be alive, and whether it has members at all.
	Nodes(region string) (live []string, hasMembers bool)
	// Fetch calls Regions.Service on another node.
	Fetch(ctx context.Context, node string, req *clusterv1.FetchRequest) (*clusterv1.FetchResponse, error)
}

// Regions is one node's access to the regional stores. It is safe for concurrent use.
type Regions struct {
	cfg RegionsConfig
	// watched has an entry for each configured store, and is never modified.
	watched   map[string]*watchedStore
	downloads downloads
	kept      keptLayers
	// leads is true while Lead runs.
	leads atomic.Bool
	// isolated is the result of Isolated.
	isolated atomic.Bool
	// Counters for metrics.
	copiedBytes, remoteReads atomic.Int64
}

// NewRegions returns a Regions. It starts no goroutines and sends no request.
func NewRegions(c RegionsConfig) *Regions {
	r := &Regions{
		cfg:       c,
		watched:   map[string]*watchedStore{},
		downloads: downloads{byKey: map[downloadID]*download{}, starts: make(chan *download, maxDownloads)},
	}
	for region, store := range c.Stores {
		r.watched[region] = newWatchedStore(store, cmp.Or(c.Bandwidth[region], c.BytesPerSecond))
	}
	return r
}

// Run probes all stores, and copies this node's share of the layers that its region lacks. It returns nil when ctx is canceled.
func (r *Regions) Run(ctx context.Context) error {
	health.Watch(ctx, r.Check)
	health.Done(ctx, nil, time.Time{})
	var wg sync.WaitGroup
	for region, store := range r.watched {
		wg.Go(func() { store.runProbes(ctx) })
		wg.Go(func() { r.runWriteProbes(ctx, region) })
		content := &contentCheck{Regions: r, region: region}
		wg.Go(func() { runStep(ctx, "look for missing layers in "+region, content.step) })
		wg.Go(func() {
			runStep(ctx, "check damaged layers in "+region, func(ctx context.Context) error { return r.checkSuspects(ctx, region) })
		})
	}
	wg.Go(func() {
		for pace.Sleep(ctx, probeInterval) {
			r.isolated.Store(r.checkIsolated(ctx))
		}
	})
	r.startCopiers(ctx, &wg, r.cfg.Home)
	r.runDownloads(ctx)
	wg.Wait()
	return nil
}

// runStep calls step until ctx is canceled, as the named part of a job.
func runStep(ctx context.Context, name string, step func(context.Context) error) {
	ctx = health.Part(ctx, name)
	repeatStep(ctx, retryDelay, step, func(err error) { health.Done(ctx, err, time.Time{}) })
}

// RegionStore is one of the cluster's regional stores, as this node sees it.
type RegionStore struct {
	// Store is zero if this node has no settings for the region.
	Store
	Region string
	ID     uint64
	State  metav1.RegionStoreState
	// RoundTrip is the smoothed duration of a small request.
	RoundTrip time.Duration
	// Err is why this node cannot use the store, or nil.
	Err error
	// WriteErr is why a store that should accept layers does not, or nil. The store can still be read.
	WriteErr error
}

func (s RegionStore) accepts() bool { return meta.Accepts(&metav1.RegionStore{State: s.State}) }

func (s RegionStore) isDraining() bool {
	return s.State == metav1.RegionStoreState_REGION_STORE_STATE_DRAINING
}

// Writable reports whether the store should receive copies, and has passed its last probes.
func (s RegionStore) Writable() bool { return s.accepts() && s.Err == nil && s.WriteErr == nil }

// Home returns this node's region.
func (r *Regions) Home() string { return r.cfg.Home }

// Stores returns the cluster's regional stores, according to this node's state and last probes. The usable stores come first,
// starting with that of Home and then by distance. The result is empty until a region is added.
func (r *Regions) Stores(ctx context.Context) (stores []RegionStore) {
	_ = r.localView(ctx, func(v *meta.View) error { // Health checks report an unreadable state.
		stores = r.describe(v, v.RegionStores().GetStores())
		return nil
	})
	for i, s := range stores {
		if s.Err == nil && s.accepts() && len(stores) > 1 {
			stores[i].WriteErr = r.writeError(s.Region)
		}
	}
	return stores
}

// usableStore returns the store of a row, if this node can read it and it was not declared lost.
func usableStore(stores []RegionStore, row *metav1.RegionStore) (_ RegionStore, ok bool) {
	for _, s := range stores {
		if s.ID == row.GetId() {
			return s, s.Err == nil && !row.GetLost()
		}
	}
	return RegionStore{}, false
}

// Targets returns the Stores whose state allows uploads. Those with a WriteErr come last.
func (r *Regions) Targets(ctx context.Context) []RegionStore {
	var first, last []RegionStore
	for _, s := range r.Stores(ctx) {
		if s.WriteErr != nil {
			last = append(last, s)
		} else if s.accepts() {
			first = append(first, s)
		}
	}
	return append(first, last...)
}

func (r *Regions) localView(ctx context.Context, fn func(*meta.View) error) error {
	return r.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

// describe returns the stores of some rows in the order of Stores.
func (r *Regions) describe(v *meta.View, rows []*metav1.RegionStore) []RegionStore {
	stores := make([]RegionStore, 0, len(rows))
	for _, row := range rows {
		s := RegionStore{Region: row.GetRegion(), ID: row.GetId(), State: row.GetState(), Err: errNotConfigured}
		if w := r.watched[s.Region]; w != nil {
			last := w.last.Load()
			s.Store, s.RoundTrip, s.Err = w.Store, last.roundTrip, r.evaluate(v, row, last)
		}
		stores = append(stores, s)
	}
	distance := func(s RegionStore) (d time.Duration) {
		if s.Err != nil {
			d = time.Hour
		}
		if s.Region != r.cfg.Home {
			d += time.Minute + s.RoundTrip
		}
		return d
	}
	slices.SortStableFunc(stores, func(a, b RegionStore) int { return cmp.Compare(distance(a), distance(b)) })
	return stores
}

// isSingle reports whether the cluster has no other store than this node's.
func (r *Regions) isSingle(v *meta.View) bool {
	stores := v.RegionStores().GetStores()
	return len(stores) == 0 || (len(stores) == 1 && stores[0].GetRegion() == r.cfg.Home)
}

// Reachable reports whether this node can use a store that has a blob. It is true for a blob that is imported in place.
func (r *Regions) Reachable(ctx context.Context, blob *metav1.Blob) (reachable bool) {
	_ = r.localView(ctx, func(v *meta.View) error { // Health checks report an unreadable state.
		reachable = r.isReachable(v, blob)
		return nil
	})
	return reachable
}

func (r *Regions) isReachable(v *meta.View, blob *metav1.Blob) bool {
	return r.isSingle(v) || blob.GetStore() != r.cfg.StoreName ||
		slices.ContainsFunc(r.describe(v, v.RegionStores().Holders(blob)), RegionStore.mayRespond)
}

// Responsible reports whether this node is the one in its region that handles a key or a job. Two nodes may be responsible while
// they disagree about which nodes are alive.
func (r *Regions) Responsible(name string) bool {
	return rankNodes(r.nodesOf(r.cfg.Home), name)[0] == r.cfg.Peers.Self()
}

// nodesOf returns the nodes that copy to a region's store. This node stands in for a region that has no members yet.
func (r *Regions) nodesOf(region string) []string {
	nodes, hasMembers := r.cfg.Peers.Nodes(region)
	if region == r.cfg.Home || !hasMembers {
		nodes = append(nodes, r.cfg.Peers.Self())
	}
	return nodes
}

// rankNodes sorts nodes in the order in which they are responsible for a name (rendezvous hashing), and returns them.
func rankNodes(nodes []string, name string) []string {
	slices.SortFunc(nodes, func(a, b string) int {
		x, y := sha256.Sum256([]byte(a+" "+name)), sha256.Sum256([]byte(b+" "+name))
		return slices.Compare(x[:], y[:])
	})
	return nodes
}

// Check returns an error for each of the cluster's stores that this node cannot read, or that rejects its writes. It sends no request.
func (r *Regions) Check(ctx context.Context) (err error) {
	for _, s := range r.Stores(ctx) {
		if !s.mayRespond() {
			err = errors.Join(err, storeError(s.Region, s.Err))
		} else if s.WriteErr != nil {
			err = errors.Join(err, storeError(s.Region, s.WriteErr))
		}
	}
	return err
}

// storeError adds a region's name to an error of its store, which may be nil.
func storeError(region string, err error) error {
	if err == nil {
		return nil
	}
	return health.Identify(fmt.Errorf("the store of region %s: %w", region, err), "region-store", "region/"+region)
}

// RegionStats holds one node's counters.
type RegionStats struct {
	// CopiedBytes counts the layers that the node has copied to its region's store. RemoteReads counts the reads of layers that
	// this store lacked.
	CopiedBytes, RemoteReads int64
}

// Stats returns this node's counters.
func (r *Regions) Stats() RegionStats { return RegionStats{r.copiedBytes.Load(), r.remoteReads.Load()} }
