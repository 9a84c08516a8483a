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
func (m storageMetrics) Observe(c blobs.Call) {
	m.m.ObserveStorage(m.driver, c.Action, c.Took, c.Bytes, c.Err)
}

// Refused records a call that was rejected before it reached the store.
func (m storageMetrics) Refused(reason string) { m.m.StorageRefused(m.driver, reason) }

// Repeated records a retry.
func (m storageMetrics) Repeated(action string) { m.m.StorageRepeated(m.driver, action) }

// Opened records the state of the circuit breaker.
func (m storageMetrics) Opened(open bool) { m.m.StorageOpened(m.driver, open) }
