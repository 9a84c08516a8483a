package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// linkRate is the rate of a stream between regions, in bytes per second.
const linkRate = 1 << 20

// testRegion is a region's store. While silent is true, it does not respond to other regions.
type testRegion struct {
	*testStore
	silent atomic.Bool
	// hasBadLayers is true if the store has failed its verification.
	hasBadLayers atomic.Bool
	// damageFound is the Unix time at which its verification last found a bad layer.
	damageFound atomic.Int64
	// cutOff is true while the region's nodes reach no other store.
	cutOff atomic.Bool
	// full and writesHang affect write probes, and rejected simulates a rejected upload.
	full, writesHang, rejected atomic.Bool
	// received counts the bytes that the region's nodes have read from other regions.
	received atomic.Int64
}

func (r *testRegion) failVerification() {
	r.damageFound.Store(time.Now().Unix())
	r.hasBadLayers.Store(true)
}

// testRegions has the regions eu, us and ap, in that order of distance. A node's name starts with its region.
type testRegions struct {
	*testCluster
	regions map[string]*testRegion
	nodes   map[string]*Regions
	stops   map[string]func()

	backupsPending, hasImports atomic.Bool
	// beforeStep runs once, between the proposal of the next step for a store and its application.
	beforeStep atomic.Pointer[func()]
}

func (c *testRegions) Propose(ctx context.Context, command *metav1.Command) (*metav1.Result, error) {
	if command.GetChangeRegionStore() != nil {
		if run := c.beforeStep.Swap(nil); run != nil {
			(*run)()
		}
	}
	return c.testCluster.Propose(ctx, command)
}

// withRegions runs a test in simulated time. No store is added yet, eu has the layers, and the first node leads.
func withRegions(t *testing.T, transit int64, nodes string, fn func(*testing.T, *testRegions)) {
	withRegionsAt(t, meta.NewestVersion, transit, nodes, fn)
}

func withRegionsAt(t *testing.T, version uint32, transit int64, nodes string, fn func(*testing.T, *testRegions)) {
	withCluster(t, func(t *testing.T, base *testCluster) {
		base.must(`raise_version {version: %d}`, version)
		c := &testRegions{testCluster: base, nodes: map[string]*Regions{}, stops: map[string]func(){}}
		c.regions = map[string]*testRegion{"eu": {testStore: base.primary}, "us": {testStore: newTestStore()}, "ap": {testStore: newTestStore()}}
		check(t, c.claim(t.Context(), "eu"))
		for _, name := range strings.Fields(nodes) {
			c.nodes[name] = c.newNode(name, transit)
		}
		for i, name := range strings.Fields(nodes) {
			ctx, cancel := context.WithCancel(context.Background())
			var jobs sync.WaitGroup
			node := c.nodes[name]
			jobs.Go(func() { node.Run(ctx) })
			jobs.Go(func() { node.cfg.Cache().Run(ctx) })
			if i == 0 {
				jobs.Go(func() { node.Lead(ctx) })
			}
			node.cfg.Cache().Tick(1<<40, 1)
			c.stops[name] = func() { cancel(); jobs.Wait() }
			defer c.stops[name]()
		}
		fn(t, c)
	})
}

func (c *testRegions) claim(ctx context.Context, region string) error {
	return owner.MarkIn(c.regions[region].Store, discard).Claim(ctx, "c0", "e0")
}

func (c *testRegions) newNode(name string, transit int64) *Regions {
	disk, err := cache.New(cache.Config{Dir: c.t.TempDir(), Transit: transit})
	check(c.t, err)
	home, stores := name[:2], map[string]Store{}
	for i, region := range []string{"eu", "us", "ap"} {
		s := c.regions[region].adapter()
		l := regionLink{s.Blobs, s.Objects, c.regions[home], c.regions[region], time.Duration(i+1) * 50 * time.Millisecond}
		s.Blobs, s.Objects = l, l
		stores[region] = s
	}
	return NewRegions(RegionsConfig{
		Ledger: c, StoreName: primaryName, Home: home, Stores: stores, Claim: c.claim, Peers: testPeers{c, name},
		Cache: func() *cache.Cache { return disk }, Log: discard,
		BackupsPending: func(context.Context) bool { return c.backupsPending.Load() },
		LastDamage: func(_ context.Context, region string) (time.Time, bool) {
			return time.Unix(c.regions[region].damageFound.Load(), 0), c.regions[region].hasBadLayers.Load()
		},
		Imported: func(context.Context, string) ([]string, error) {
			if c.hasImports.Load() {
				return []string{"old"}, nil
			}
			return nil, nil
		},
		ProbeWrite: func(ctx context.Context, region string) error {
			if c.regions[region].writesHang.Load() {
				<-ctx.Done()
			}
			return errors.Join(ctx.Err(), noRoomIf(&c.regions[region].full))
		},
		RejectedWrite: func(region string) error { return noRoomIf(&c.regions[region].rejected) },
	})
}

func noRoomIf(full *atomic.Bool) error {
	if full.Load() {
		return blobs.ErrNoRoom
	}
	return nil
}

// testPeers reports all nodes as alive, also the stopped ones.
type testPeers struct {
	c    *testRegions
	self string
}

func (p testPeers) Self() string { return p.self }

func (p testPeers) Nodes(region string) (live []string, hasMembers bool) {
	for name := range p.c.nodes {
		hasMembers = hasMembers || name[:2] == region
		if name[:2] == region && name != p.self {
			live = append(live, name)
		}
	}
	return live, hasMembers
}

func (p testPeers) Fetch(ctx context.Context, node string, req *clusterv1.FetchRequest) (*clusterv1.FetchResponse, error) {
	return p.c.nodes[node].Service().Fetch(ctx, req)
}

// regionLink is a store as the nodes of one region reach it.
type regionLink struct {
	blobs.Store
	blobs.Objects
	from, to  *testRegion
	roundTrip time.Duration
}

func (l regionLink) wait(ctx context.Context, d time.Duration) error {
	if l.from == l.to {
		return nil
	}
	if l.to.silent.Load() || l.from.cutOff.Load() {
		pace.Sleep(ctx, time.Minute)
		return blobs.ErrUnavailable
	}
	pace.Sleep(ctx, d)
	return context.Cause(ctx)
}

func (l regionLink) Get(ctx context.Context, name string) ([]byte, string, error) {
	if err := l.wait(ctx, l.roundTrip); err != nil {
		return nil, "", err
	}
	return l.Objects.Get(ctx, name)
}

func (regionLink) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return key, nil
}

func (l regionLink) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := l.wait(ctx, l.roundTrip); err != nil {
		return nil, err
	}
	in, err := l.Store.Open(ctx, key, offset, length)
	if err != nil || l.from == l.to {
		return in, err
	}
	return linkStream{in, ctx, l}, nil
}

type linkStream struct {
	io.ReadCloser
	ctx  context.Context
	link regionLink
}

func (s linkStream) Read(p []byte) (int, error) {
	if err := s.link.wait(s.ctx, time.Duration(len(p))*time.Second/linkRate); err != nil {
		return 0, err
	}
	n, err := s.ReadCloser.Read(p)
	s.link.from.received.Add(int64(n))
	return n, err
}

func (c *testRegions) addAll() {
	for _, region := range []string{"eu", "us", "ap"} {
		command, err := c.nodes["eu1"].Prepare(c.t.Context(), region)
		check(c.t, err)
		c.do(command)
	}
	time.Sleep(untilCopied)
	synctest.Wait()
}

func (c *testRegions) stores() (s meta.RegionStores) {
	c.view(func(v *meta.View) { s = v.RegionStores() })
	return s
}

// pushTo stores a new layer in some regions.
func (c *testRegions) pushTo(size int, regions ...string) testLayer {
	l, id := newLayer(size), job.NewID()
	l.Key = "e0/" + id + "/a"
	revision := c.must(`open_upload {repository: "a" id: %q algorithm: 1 store: %q}`, id, primaryName)
	commit := &metav1.CommitUpload{Id: id, Repository: "a", Revision: revision, Digest: l.packed(), Size: l.Size, Key: l.Key}
	for _, region := range regions {
		c.write(c.regions[region].Store, l.Key, l.content)
		commit.Copies = append(commit.Copies, c.stores().Named(region).GetId())
	}
	c.do(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: commit}})
	return l
}

func (c *testRegions) storeOf(node string) blobs.Store {
	return c.nodes[node].Fallback(c.nodes[node].cfg.Stores[node[:2]].Blobs)
}

// pull reads a range through a node and compares it.
func (c *testRegions) pull(node string, l testLayer, offset, length int64) error {
	in, err := c.storeOf(node).Open(c.t.Context(), l.Key, offset, length)
	if err != nil {
		return err
	}
	defer in.Close()
	got, err := io.ReadAll(in)
	if err == nil && !bytes.Equal(got, l.content[offset:offset+length]) {
		return errors.New("wrong bytes")
	}
	return err
}

// expectIn checks that the regions have intact and recorded copies.
func (c *testRegions) expectIn(regions string, layers ...testLayer) {
	c.t.Helper()
	for _, l := range layers {
		var blob *metav1.Blob
		c.view(func(v *meta.View) { blob, _ = v.StoredBlob(meta.Digest(l.packed())) })
		for _, region := range strings.Fields(regions) {
			if intact := c.regions[region].has(l.Layer); !intact || !c.stores().Has(blob, region) || blob.GetLost() {
				c.t.Fatalf("region %s: intact = %t, row = %v, stores = %v", region, intact, blob, c.stores())
			}
		}
	}
}
