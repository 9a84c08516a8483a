package storage

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/tracing"
)

const (
	// maxDirectoryCalls limits the concurrent calls to a directory. storeQueueTimeout is how long a call to any store
	// waits for a free slot (BLOB-5).
	maxDirectoryCalls = 512
	storeQueueTimeout = 10 * time.Second
)

// stackConfig configures the decorators that all users of a store share.
type stackConfig struct {
	observer blobs.Observer
	watcher  blobs.Watcher
	maxCalls int
	// probe tests whether the store responds again. It is nil for a directory, whose hanging calls could not trip a circuit breaker.
	probe   func(context.Context) error
	noRetry bool
	// readAhead is the number of bytes that may be borrowed from buffers. If buffers is nil, nothing is read ahead.
	buffers   ahead.Memory
	readAhead int64
}

// clientConfig configures the decorators for clients, which need a cluster. faults, tracing and fallback may be nil.
type clientConfig struct {
	faults   *faults.Faults
	tracing  *tracing.Tracing
	admit    func(context.Context) error
	explain  func(error) string
	fallback func(blobs.Store) blobs.Store
	// admitWrite replaces admit for writes, unless it is nil.
	admitWrite func(context.Context) error
}

// stack is a driver with its decorators.
type stack struct {
	// Blobs has the shared decorators. Jobs such as the scrub use it, because they must see the store as it is.
	Blobs      blobs.Store
	forClients func(clientConfig) blobs.Store
	// alive returns nil unless the circuit breaker is open.
	alive func(context.Context) error
}

// decorate stacks all decorators on a driver, from the inside out. Above the stacks, a switchingStore selects that of the
// primary store, and the registry API tries the layer cache first.
func decorate(s blobs.Store, c stackConfig) stack {
	alive := alwaysOK
	s = blobs.Meter(s, c.observer)                               // Reports every attempt to the metrics and the health check.
	s = blobs.Limit(s, c.maxCalls, storeQueueTimeout, c.watcher) // Limits concurrent calls.
	if c.probe != nil {
		c.watcher.Opened(false)
		breaker := blobs.NewBreaker(s, c.probe, c.watcher) // Fails quickly while the store does not respond.
		s, alive = breaker, breaker.Check
	}
	if !c.noRetry {
		s = blobs.Retry(s, c.watcher) // Resumes broken reads outside the limit, so that a waiting call holds no slot (BLOB-5).
	}
	if c.buffers != nil {
		s = ahead.New(s, c.buffers, c.readAhead) // Reads large layers in parallel ranges.
	}

	forClients := func(c clientConfig) blobs.Store {
		if c.admitWrite == nil {
			c.admitWrite = c.admit
		}
		client := c.faults.Store("store", s)                             // Injects faults in test builds.
		client = c.tracing.Store(client)                                 // Records spans.
		client = &guardedStore{client, c.admit, c.admitWrite, c.explain} // Rejects transfers while this is not the cluster's store.
		if c.fallback != nil {
			client = c.fallback(client) // Reads from the replica or another region, also if the guard rejects the read.
		}
		return client
	}
	return stack{Blobs: s, forClients: forClients, alive: alive}
}

// ForStandbyClients returns the replica's layers with the decorators that a standby has instead of those of forClients.
func (s *Set) ForStandbyClients(state *standby.Standby) blobs.Store {
	client := state.Layers(s.First.Blobs)  // Finds migrated layers under the keys of their imported copies.
	return s.options.Tracing.Store(client) // Records spans.
}

func alwaysOK(context.Context) error { return nil }

// storageMetrics implements blobs.Observer and blobs.Watcher by recording metrics.
type storageMetrics struct {
	m      *metrics.Registry
	driver string
}

// Observe records a call to the store.
func (m storageMetrics) Observe(c blobs.Call) {
	m.m.ObserveStorage(m.driver, c.Action, c.Took, c.Bytes, c.Err)
}

// Refused records a call that was rejected before it reached the store.
func (m storageMetrics) Refused(reason string) { m.m.StorageRefused(m.driver, reason) }

// Repeated records a retry.
func (m storageMetrics) Repeated(action string) { m.m.StorageRepeated(m.driver, action) }

// Opened records the state of the circuit breaker.
func (m storageMetrics) Opened(open bool) { m.m.StorageOpened(m.driver, open) }

// observers passes each call on to several observers.
type observers []blobs.Observer

// Observe implements blobs.Observer.
func (all observers) Observe(c blobs.Call) {
	for _, o := range all {
		o.Observe(c)
	}
}
