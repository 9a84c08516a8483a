package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openCache puts the cache before the store of the registry. One that is off runs too: it removes what it held when it was on.
func (r *registry) openCache(registry *oci.Config) (err error) {
	c := r.cfg.ForCache(r.log)
	c.Disk = r.faults.CacheDisk()
	r.cache, err = NewCache(c, r.node, CacheLayers{Ledger: registry.Ledger, Store: registry.Store, StoreName: registry.StoreName, Other: r.stores.Source})
	if err != nil || c.Size == 0 {
		return err
	}
	registry.Cache = r.cache
	return r.metrics.WatchCache(func() api.CacheFigures { return api.CacheFigures(r.cache.Figures()) })
}

// CacheLayers are the layers that a ledger knows in a store.
type CacheLayers struct {
	Ledger meta.Ledger
	Store  blobs.Store
	// StoreName is the name by which the ledger knows Store.
	StoreName string
	// Other answers a store of another name.
	Other func(name string) (blobs.Source, error)
}

// NewCache makes the cache of a node. Call it before the node runs.
func NewCache(c cache.Config, node *cluster.Node, layers CacheLayers) (*cache.Cache, error) {
	c.Find, c.Unneeded = layers.find, layers.unneeded
	host := node.Transport()
	shared := host != nil && (c.Size > 0 || c.Transit > 0)
	if shared {
		c.Peers = cachePeers{
			nodes: func() (string, []string) { return node.ID(), livePeers(node) },
			conn:  func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) },
		}
	}
	made, err := cache.New(c)
	if err != nil {
		return nil, err
	}
	if shared {
		serveCache(host.Registrar(), made)
	}
	node.AfterLook(func(free int64) {
		applied, _ := node.State()
		made.Tick(free, applied)
	})
	return made, nil
}

// livePeers are the other nodes of the cluster that gossip hears of.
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

// find answers where a layer is. It may have been pushed a moment ago, so the look is a fresh one.
func (l CacheLayers) find(ctx context.Context, digest string) (blobs.Layer, error) {
	d, err := meta.ParseDigest(digest)
	if err != nil {
		return blobs.Layer{}, err
	}
	var row *metav1.Blob
	err = l.Ledger.View(ctx, meta.Read{Content: true}, func(v *meta.View) (err error) {
		row, err = v.BlobLocation(d)
		return err
	})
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

// unneeded answers the layers that were collected or are lost. The look is a fresh one: after a crash a node's own state lacks the
// last pushes for a moment.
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
