package blobstest

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Shield wraps store in the same decorators as production, with a low concurrency limit.
func Shield(store blobs.Store, probe func(context.Context) error) blobs.Store {
	w := new(Watch)
	return blobs.Retry(blobs.NewBreaker(blobs.Limit(blobs.Meter(store, w), 8, time.Minute, w), probe, w), w)
}

// Watch is a blobs.Watcher and blobs.Observer that counts events. The zero value is ready to use, and it is safe for
// concurrent use.
type Watch struct {
	mu     sync.Mutex // guards the fields below
	counts map[string]int
	open   bool
}

func (w *Watch) add(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts == nil {
		w.counts = map[string]int{}
	}
	w.counts[name]++
}

// Refused implements blobs.Watcher.
func (w *Watch) Refused(reason string) { w.add("refused " + reason) }

// Repeated implements blobs.Watcher.
func (w *Watch) Repeated(action string) { w.add("repeated " + action) }

// Observe implements blobs.Observer.
func (w *Watch) Observe(c blobs.Call) { w.add(c.Action) }

// Opened implements blobs.Watcher.
func (w *Watch) Opened(open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open = open
}

// Open reports whether the breaker is open.
func (w *Watch) Open() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.open
}

// Counts returns the number of events by name: an action, "refused open", "refused busy" or "repeated read".
func (w *Watch) Counts() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.counts)
}
