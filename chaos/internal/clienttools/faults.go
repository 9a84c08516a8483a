package clienttools

import (
	"sync"
	"sync/atomic"
)

// Faults counts the faults that a test injects, and lets a [Tally] postpone the next one. The zero value is ready to use.
type Faults struct {
	count atomic.Int64
	// mu is locked for writing during an injection, and for reading during a pause.
	mu sync.RWMutex
}

// Inject waits until all pauses have ended, and then calls fault.
func (f *Faults) Inject(fault func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count.Add(1)
	fault()
}

// Count returns the number of injected faults, or 0 if f is nil.
func (f *Faults) Count() int64 {
	if f == nil {
		return 0
	}
	return f.count.Load()
}

// pause blocks Inject until resume is called.
func (f *Faults) pause() (resume func()) {
	f.mu.RLock()
	return f.mu.RUnlock
}
