package auth

import (
	"sync"
	"time"
)

// maxRemembered bounds a memory of logins or tokens.
const maxRemembered = 4096

// memory is a bounded map whose members are forgotten after ttl. Safe for concurrent use.
type memory[T any] struct {
	ttl     time.Duration
	bound   int
	mu      sync.RWMutex // guards members
	members map[credential]member[T]
}

type member[T any] struct {
	value T
	until time.Time
}

func newMemory[T any](ttl time.Duration, bound int) *memory[T] {
	return &memory[T]{ttl: ttl, bound: bound, members: map[credential]member[T]{}}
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

// left answers for how much longer c is remembered.
func (m *memory[T]) left(c credential) time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if found, ok := m.members[c]; ok {
		return max(0, time.Until(found.until))
	}
	return 0
}

// values answers those that are remembered.
func (m *memory[T]) values() (all []T) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	now := time.Now()
	for _, member := range m.members {
		if now.Before(member.until) {
			all = append(all, member.value)
		}
	}
	return all
}

func (m *memory[T]) forget(c credential) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.members, c)
}

func (m *memory[T]) add(c credential, value T) { m.keep(c, value, m.ttl) }

// keep remembers c for a time of its own. A full memory drops, of a few members, the one that would be forgotten first.
func (m *memory[T]) keep(c credential, value T, ttl time.Duration) {
	const few = 8
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, has := m.members[c]; !has && len(m.members) >= m.bound {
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
	m.members[c] = member[T]{value, time.Now().Add(ttl)}
}
