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

func (m *ttlCache[T]) get(c credential) (T, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	found, ok := m.entries[c]
	return found.value, ok && time.Now().Before(found.until)
}

func (m *ttlCache[T]) has(c credential) bool {
	_, ok := m.get(c)
	return ok
}

// remaining returns the time until c expires, or 0 if it is absent.
func (m *ttlCache[T]) remaining(c credential) time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if found, ok := m.entries[c]; ok {
		return max(0, time.Until(found.until))
	}
	return 0
}

// values returns the unexpired values.
func (m *ttlCache[T]) values() (all []T) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	now := time.Now()
	for _, member := range m.entries {
		if now.Before(member.until) {
			all = append(all, member.value)
		}
	}
	return all
}

func (m *ttlCache[T]) remove(c credential) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.entries, c)
}

func (m *ttlCache[T]) add(c credential, value T) { m.addWithTTL(c, value, m.ttl) }

// addWithTTL adds c with its own TTL. If the cache is full, it samples a few entries and evicts the one that expires
// first.
func (m *ttlCache[T]) addWithTTL(c credential, value T, ttl time.Duration) {
	const few = 8
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, has := m.entries[c]; !has && len(m.entries) >= m.limit {
		var oldest credential
		seen := 0
		for k, member := range m.entries {
			if seen == 0 || member.until.Before(m.entries[oldest].until) {
				oldest = k
			}
			if seen++; seen == few {
				break
			}
		}
		delete(m.entries, oldest)
	}
	m.entries[c] = cacheEntry[T]{value, time.Now().Add(ttl)}
}
