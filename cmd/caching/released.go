// Package caching connects a node's layer cache to its cluster.
//
// Deprecated: The code is now in cmd/internal/server. This package remains for compatibility.
package caching

import (
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// Layers tells a cache where to find layers.
//
// Deprecated: Set Find and Unneeded in cache.Config.
type Layers = server.CacheLayers

// New returns the layer cache of node. Call it before the node runs.
//
// Deprecated: Use cache.New.
func New(c cache.Config, node *cluster.Node, layers Layers) (*cache.Cache, error) {
	return server.NewCache(c, node, layers)
}
