package auth

import (
	"sync"
	"time"
)

// maxRemembered bounds a memory.
const maxRemembered = 4096

// memory is a bounded map whose members are forgotten after ttl. Safe for concurrent use.
type memory[T any] struct {
	ttl     time.Duration
	mu      sync.RWMutex // guards members
	members map[credential]member[T]
}

type member[T any] struct {
	value T
	until time.Time
}

func newMemory[T any](ttl time.Duration) *memory[T] {
	return &memory[T]{ttl: ttl, members: map[credential]member[T]{}}
}

func (m *memory[T]) get(c credential) (T, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	found, ok := m.members[c]
	return found.value, ok && time.Now().Before(found.until)
}

func (m *memory[T]) has(c credential) bool {
	_, ok := m.get(c)
	return ok
}

// add remembers c. A full memory drops the oldest of a few members: which one matters to nobody, it is computed again.
func (m *memory[T]) add(c credential, value T) {
	const few = 8
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.members) >= maxRemembered {
		var oldest credential
		seen := 0
		for k, member := range m.members {
			if seen == 0 || member.until.Before(m.members[oldest].until) {
				oldest = k
			}
			if seen++; seen == few {
				break
			}
		}
		delete(m.members, oldest)
	}
	m.members[c] = member[T]{value, time.Now().Add(m.ttl)}
}
