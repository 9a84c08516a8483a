package server

import (
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
)

// storageMetrics implements blobs.Observer and blobs.Watcher by recording metrics.
type storageMetrics struct {
	m      *metrics.Registry
	driver string
}

// Observe records a call to the store.
func (s storageMetrics) Observe(c blobs.Call) {
	s.m.ObserveStorage(s.driver, c.Action, c.Took, c.Bytes, c.Err)
}

// Refused records a call that was rejected before it reached the store.
func (s storageMetrics) Refused(reason string) { s.m.StorageRefused(s.driver, reason) }

// Repeated records a retry.
func (s storageMetrics) Repeated(action string) { s.m.StorageRepeated(s.driver, action) }

// Opened records the state of the circuit breaker.
func (s storageMetrics) Opened(open bool) { s.m.StorageOpened(s.driver, open) }
