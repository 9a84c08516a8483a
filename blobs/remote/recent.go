package remote

import "sync"

// maxRecent is how many entries a recent keeps at least. It keeps at most twice as many.
const maxRecent = 1024

// recent is a map that forgets its oldest entries. The zero value is ready to use, and is safe for concurrent use.
type recent[K comparable, V any] struct {
	mu sync.Mutex // guards the fields below
	// current replaces previous when it reaches maxRecent entries.
	current, previous map[K]V
}

func (r *recent[K, V]) put(key K, value V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current == nil || len(r.current) == maxRecent {
		r.current, r.previous = map[K]V{}, r.current
	}
	r.current[key] = value
}

func (r *recent[K, V]) get(key K) (value V, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if value, ok = r.current[key]; !ok {
		value, ok = r.previous[key]
	}
	return value, ok
}
