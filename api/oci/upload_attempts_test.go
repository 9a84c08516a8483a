package oci

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// checkedAttempts fails the test if a request does not end its attempt, which could then never be sealed (GC-11).
func checkedAttempts(t *testing.T) blobs.Attempts {
	var begun, ended atomic.Uint64
	t.Cleanup(func() {
		if begun.Load() != ended.Load() {
			t.Errorf("only %d of %d attempts have ended", ended.Load(), begun.Load())
		}
	})
	return func() (string, func()) {
		return meta.AttemptPrefix("ab", begun.Add(1)), sync.OnceFunc(func() { ended.Add(1) })
	}
}
