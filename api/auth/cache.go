package auth

import (
	"sync"
	"time"
)

// maxCached limits a cache of logins or tokens.
const maxCached = 4096

// ttlCache is a size-limited map whose entries expire. It is safe for concurrent use.
type ttlCache[T any] struct {
	ttl     time.Duration
	limit   int
	mu      sync.RWMutex // guards entries
	entries map[credential]cacheEntry[T]
}

type cacheEntry[T any] struct {
	value T
	until time.Time
}

func newTTLCache[T any](ttl time.Duration, limit int) *ttlCache[T] {
	return &ttlCache[T]{ttl: ttl, limit: limit, entries: map[credential]cacheEntry[T]{}}
}

func (c *ttlCache[T]) get(key credential) (T, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	found, ok := c.entries[key]
	return found.value, ok && time.Now().Before(found.until)
}

func (c *ttlCache[T]) has(key credential) bool {
	_, ok := c.get(key)
	return ok
}

// remaining returns the time until key expires, or 0 if it is absent.
func (c *ttlCache[T]) remaining(key credential) time.Duration {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if found, ok := c.entries[key]; ok {
		return max(0, time.Until(found.until))
	}
	return 0
}

// values returns the unexpired values.
func (c *ttlCache[T]) values() (all []T) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	now := time.Now()
	for _, entry := range c.entries {
		if now.Before(entry.until) {
			all = append(all, entry.value)
		}
	}
	return all
}

func (c *ttlCache[T]) remove(key credential) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, key)
}

func (c *ttlCache[T]) add(key credential, value T) { c.addWithTTL(key, value, c.ttl) }

// addWithTTL adds key with a given TTL. If the cache is full, it samples a few entries and evicts the one that expires
// first.
func (c *ttlCache[T]) addWithTTL(key credential, value T, ttl time.Duration) {
	const sampleSize = 8
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, has := c.entries[key]; !has && len(c.entries) >= c.limit {
		var oldest credential
		seen := 0
		for k, entry := range c.entries {
			if seen == 0 || entry.until.Before(c.entries[oldest].until) {
				oldest = k
			}
			seen++
			if seen == sampleSize {
				break
			}
		}
		delete(c.entries, oldest)
	}
	c.entries[key] = cacheEntry[T]{value, time.Now().Add(ttl)}
}
