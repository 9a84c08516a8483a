package config

import (
	"cmp"
	"log/slog"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/blobs/cache"
)

// CacheConfig holds the cache section.
type CacheConfig struct {
	Directory              string
	Size, Transit, MinFree int64
}

func cacheKeys(c *Config) []key {
	return []key{
		{path: "cache.size", into: byteSize{&c.Cache.Size, 0, 1 << 50}, def: "0",
			doc: "Maximum size of the layer cache on this node's disk. 0 turns the cache off."},
		{
			path: "cache.transit",
			into: byteSize{&c.Cache.Transit, 0, 1 << 50},
			def:  "16GiB",
			doc: "Additional disk space for layers that a pull-through cache or a regional store is fetching. " +
				"With 0, clients wait until such a layer is in the object store.",
		},
		{
			path: "cache.directory",
			into: text{&c.Cache.Directory, nil},
			doc:  "Directory of the layer cache. Default: cache in cluster.datadir.",
		},
		{
			path: "cache.minfree",
			into: byteSize{&c.Cache.MinFree, 0, 1 << 50},
			def:  "1GiB",
			doc: "Space that the layer cache leaves free on its file system. " +
				"It leaves at least twice cluster.disk.minfree plus cluster.disk.ballast.",
		},
	}
}

func (c *Config) checkCache(p *parser) {
	if size := c.Cache.Size; size != 0 && size < 1<<20 {
		p.problem("cache.size", "got %d bytes, expected at least 1MiB: add a unit, as in 20GiB", size)
	}
}

// ForCache returns the configuration of package cache. The caller adds the peers and the metadata store.
func (c *Config) ForCache(log *slog.Logger) cache.Config {
	return cache.Config{
		Dir: cmp.Or(c.Cache.Directory, filepath.Join(c.Cluster.DataDir, "cache")), Size: c.Cache.Size, Transit: c.Cache.Transit,
		Keep:  max(c.Cache.MinFree, 2*c.Cluster.MinFree+c.Cluster.Ballast),
		Fills: int(max(c.HTTP.MaxConnections/8, 1)), // Fit has adjusted MaxConnections to the resource limits
		Log:   log,
	}
}
