package server

import (
	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
)

// storageMetrics is blobs.Observer and blobs.Watcher over the server's metrics.
type storageMetrics struct {
	m      *api.Metrics
	driver string
}

// Observe counts a call to the store.
func (s storageMetrics) Observe(c blobs.Call) {
	s.m.ObserveStorage(s.driver, c.Action, c.Took, c.Bytes, c.Err)
}

// Refused counts a call that the store was not asked.
func (s storageMetrics) Refused(why string) { s.m.StorageRefused(s.driver, why) }

// Repeated counts what was done again.
func (s storageMetrics) Repeated(action string) { s.m.StorageRepeated(s.driver, action) }

// Opened shows the breaker.
func (s storageMetrics) Opened(open bool) { s.m.StorageOpened(s.driver, open) }
