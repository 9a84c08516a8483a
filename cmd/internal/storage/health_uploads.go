package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// stalledAfter is how long a call must have taken for its timeout to count as the store's failure.
	stalledAfter = 3 * time.Second
	// retestSize is the size of the object of retestUploads, in bytes.
	retestSize = 64 << 10
)

var errUploadFailed = errors.New("an upload has failed")

// uploadHealth detects a store that throttles or stalls the writes of layers, although its markers respond. Pushes then prefer other
// regions. Unlike storeHealth, it never makes a node unready, because all nodes may be throttled at once.
type uploadHealth struct {
	// copyFailed requests a test, because the source may have caused the failure of a copy.
	copyFailed atomic.Bool

	mu sync.Mutex // guards the fields below
	// err and failed describe the last failure, and size is that of the largest failed upload.
	err    error
	failed time.Time
	size   int64
}

// Observe implements blobs.Observer. As in storeHealth, a smaller write ends a failure only after observationTTL.
func (h *uploadHealth) Observe(c blobs.Call) {
	if c.UploadSize == 0 && c.Action != "writer" {
		return
	}
	stalled := errors.Is(c.Err, context.DeadlineExceeded) && c.Took >= stalledAfter
	unavailable := errors.Is(c.Err, blobs.ErrUnavailable) && !errors.Is(c.Err, blobs.ErrRefused)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case stalled || unavailable:
		h.err, h.failed, h.size = fmt.Errorf("%w: %w", errUploadFailed, c.Err), time.Now(), max(h.size, c.UploadSize)
	case c.Err != nil || c.Action != "finish":
	case c.UploadSize >= h.size || time.Since(h.failed) >= observationTTL:
		h.err, h.size = nil, 0
	}
}

// problem returns an errUploadFailed from a failure until the next successful write.
func (h *uploadHealth) problem() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}

// retestUploads writes an object next to the layers after a failed upload or copy, so that no push has to test the store.
func (s *Store) retestUploads(ctx context.Context, epoch string) {
	copyFailed := s.uploads.copyFailed.Swap(false)
	if !copyFailed && s.uploads.problem() == nil {
		return
	}
	err := s.writeTestLayer(ctx, epoch, retestSize)
	if err != nil { // A rejection or a timeout counts too.
		err = fmt.Errorf("%s: %w", err.Error(), blobs.ErrUnavailable)
	}
	s.uploads.Observe(blobs.Call{Action: "finish", UploadSize: retestSize, Err: err})
}

// writeTestLayer writes an object of size bytes next to the layers, and deletes it.
func (s *Store) writeTestLayer(ctx context.Context, epoch string, size int64) error {
	key := blobs.Name{Epoch: epoch, Upload: strings.ToLower(rand.Text()), Attempt: "probe"}.Key(0)
	err := s.Keys.PutKey(ctx, key, size, io.LimitReader(rand.Reader, size))
	if err == nil {
		_ = s.Blobs.Delete(ctx, key) // Garbage collection finds a leftover.
	}
	return err
}
