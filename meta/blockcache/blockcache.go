// Package blockcache creates the block caches of a process's Pebble databases, so that an idle node can release their memory.
package blockcache

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// maxKept is the size of the blocks up to which Trim leaves a cache unchanged, in bytes.
	maxKept = 4 << 20
	// trimInterval keeps a node with few requests from reading the same blocks again and again.
	trimInterval = 10 * time.Minute
)

var (
	mu     sync.Mutex                      // guards caches
	caches = map[*pebble.Cache]time.Time{} // the time of the last trim
)

// Open is like pebble.Open, with a cache of o.CacheSize bytes that Trim can empty. Call unregister before closing the database.
func Open(dir string, o *pebble.Options) (db *pebble.DB, unregister func(), err error) {
	cache := pebble.NewCache(o.CacheSize)
	defer cache.Unref() // the database has its own reference
	o = o.Clone()
	o.Cache = cache
	db, err = pebble.Open(dir, o)
	if err != nil {
		return nil, nil, err
	}
	mu.Lock()
	defer mu.Unlock()
	caches[cache] = time.Time{}
	return db, func() {
		mu.Lock()
		defer mu.Unlock()
		delete(caches, cache)
	}, nil
}

// Trim empties each cache that holds more than 4 MiB, at most once in ten minutes. The caches keep their capacity.
// It reports whether it has emptied a cache.
func Trim(now time.Time) (emptied bool) {
	mu.Lock()
	defer mu.Unlock()
	for cache, trimmed := range caches {
		if cache.Size() > maxKept && now.Sub(trimmed) >= trimInterval {
			caches[cache] = now
			release := cache.Reserve(int(cache.MaxSize())) // evicts all blocks
			release()
			emptied = true
		}
	}
	return emptied
}
