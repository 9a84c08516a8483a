package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openCache creates the layer cache and adds it to ociConfig. A disabled cache is created and run too, so that it removes
// the files from when it was enabled.
func (r *registry) openCache(ociConfig *oci.Config) (err error) {
	c := r.cfg.ForCache(r.log)
	c.Disk = r.faults.CacheDisk()
	peers := func() []string { return livePeers(r.node) }
	if r.regions != nil {
		peers = func() []string {
			live, _ := regionPeers{r.node}.Nodes(r.regions.Home())
			return live
		}
	}
	r.cache, err = newCache(c, r.node, peers, CacheLayers{
		Ledger:    ociConfig.Ledger,
		Store:     ociConfig.Store,
		StoreName: ociConfig.StoreName,
		Other:     importedStores{r}.Source,
		Recent:    ociConfig.RecentPulls,
	})
	if err != nil || c.Size == 0 {
		return err
	}
	ociConfig.Cache = r.cache
	return r.metrics.WatchCache(func() metrics.CacheStats { return metrics.CacheStats(r.cache.Figures()) })
}

// CacheLayers tells a cache where layers are stored and whether they are still needed.
type CacheLayers struct {
	Ledger meta.Ledger
	Store  blobs.Store
	// StoreName is the name of Store in the replicated state.
	StoreName string
	// Other returns the store with any other name.
	Other func(name string) (blobs.Source, error)
	// Recent is oci.Config.RecentPulls.
	Recent bool
}

// NewCache returns the layer cache of node, connected to the caches of the other nodes. Call it before the node runs.
//
// The cache has no timer of its own: it is driven by the node's disk space checks. Requests between caches are not
// authorized per repository, because the requesting node has already authorized its client and every node can read the
// store.
func NewCache(c cache.Config, node *cluster.Node, layers CacheLayers) (*cache.Cache, error) {
	return newCache(c, node, func() []string { return livePeers(node) }, layers)
}

func newCache(c cache.Config, node *cluster.Node, peers func() []string, layers CacheLayers) (*cache.Cache, error) {
	c.Find, c.Unneeded = layers.find, layers.unneeded
	host := node.Transport()
	shared := host != nil && (c.Size > 0 || c.Transit > 0)
	if shared {
		c.Peers = cachePeers{
			nodes: func() (string, []string) { return node.ID(), peers() },
			conn:  func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) },
		}
	}
	layerCache, err := cache.New(c)
	if err != nil {
		return nil, err
	}
	if shared {
		serveCache(host.Registrar(), layerCache)
	}
	node.AfterLook(func(free int64) {
		applied, _ := node.State()
		layerCache.Tick(free, applied)
	})
	return layerCache, nil
}

// livePeers returns the IDs of the cluster's other nodes that gossip considers alive.
func livePeers(node *cluster.Node) (ids []string) {
	if g := node.Gossip(); g != nil {
		for _, p := range g.Peers() {
			if p.ClusterID == node.ClusterID() {
				ids = append(ids, p.ID)
			}
		}
	}
	return ids
}

// find returns the location of a layer. It does not use a local read, which could miss a layer that was just pushed.
func (l CacheLayers) find(ctx context.Context, digest string) (blobs.Layer, error) {
	d, err := meta.ParseDigest(digest)
	if err != nil {
		return blobs.Layer{}, err
	}
	var row *metav1.Blob
	locate := func(v *meta.View) (err error) {
		row, err = v.BlobLocation(d)
		return err
	}
	err = l.Ledger.View(ctx, meta.Read{Content: true, Recent: l.Recent}, locate)
	if l.Recent && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		err = l.Ledger.View(ctx, meta.Read{Content: true}, locate)
	}
	if err != nil {
		return blobs.Layer{}, err
	}
	var store blobs.Source = l.Store
	if row.GetStore() != l.StoreName {
		if store, err = l.Other(row.GetStore()); err != nil {
			return blobs.Layer{}, fmt.Errorf("blob %s: %w", d, err)
		}
	}
	return blobs.LayerIn(store, row.GetKey(), d.String(), row.GetSize()), nil
}

// unneeded returns the digests whose layers were garbage collected or are lost. It uses a consistent read,
// because after a crash the local state briefly lacks the latest pushes.
func (l CacheLayers) unneeded(ctx context.Context, digests []string) (gone []string, err error) {
	err = l.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		for _, digest := range digests {
			d, err := meta.ParseDigest(digest)
			if err != nil {
				gone = append(gone, digest)
				continue
			}
			switch _, err := v.BlobLocation(d); {
			case err == nil:
			case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
				gone = append(gone, digest)
			default:
				return err
			}
		}
		return nil
	})
	return gone, err
}
