// Package caching connects a node's layer cache to its cluster.
//
// Deprecated: The code is now in cmd/internal/storage. This package remains for compatibility.
package caching

import (
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// Layers tells a cache where to find layers.
//
// Deprecated: Set Find and Unneeded in cache.Config.
type Layers = storage.CacheLayers

// New returns the layer cache of node. Call it before the node runs.
//
// Deprecated: Use cache.New.
func New(c cache.Config, node *cluster.Node, layers Layers) (*cache.Cache, error) {
	return storage.NewCache(c, node, layers)
}
