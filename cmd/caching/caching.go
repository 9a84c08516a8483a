// Package caching introduces a node's cache of layers to its cluster: to the other nodes' caches over the transport, to the ledger,
// which says where a layer is and whether it is still needed, and to the node's look at its disk.
//
// It promises that the cache has no timer of its own, and that a node without one answers others as a release without one does. It
// judges no rights: a node asks for a layer only after it has judged its client's, and every node can read the store.
package caching

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Layers are the layers that a ledger knows in a store.
type Layers struct {
	Ledger meta.Ledger
	Store  blobs.Store
	// StoreName is the name by which the ledger knows Store.
	StoreName string
	// Other answers a store of another name.
	Other func(name string) (blobs.Source, error)
}

// New makes the cache of a node. Call it before the node runs.
func New(c cache.Config, node *cluster.Node, layers Layers) (*cache.Cache, error) {
	c.Find, c.Unneeded = layers.find, layers.unneeded
	host := node.Transport()
	shared := host != nil && (c.Size > 0 || c.Transit > 0)
	if shared {
		c.Peers = peers{
			nodes: func() (string, []string) { return node.ID(), alive(node) },
			conn:  func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) },
		}
	}
	made, err := cache.New(c)
	if err != nil {
		return nil, err
	}
	if shared {
		serve(host.Registrar(), made)
	}
	node.AfterLook(func(free int64) {
		applied, _ := node.State()
		made.Tick(free, applied)
	})
	return made, nil
}

// alive are the other nodes of the cluster that gossip hears of.
func alive(node *cluster.Node) (ids []string) {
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
func (l Layers) find(ctx context.Context, digest string) (blobs.Layer, error) {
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
func (l Layers) unneeded(ctx context.Context, digests []string) (gone []string, err error) {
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
