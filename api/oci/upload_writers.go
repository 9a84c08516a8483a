package oci

import (
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// takeoverWait limits how long a request waits for the previous writer to finish.
const takeoverWait = 15 * time.Second

// writers allows one request at a time to write an upload on this node (BLOB-6). A disconnected client may retry while
// its earlier request is still writing.
type writers struct {
	// mu guards active.
	mu     sync.Mutex
	active map[string]*uploadWriter
}

// uploadWriter is the request that currently writes an upload.
type uploadWriter struct {
	stop func()
	done chan struct{}
}

// acquire stops the upload's previous writer, waits for it, and makes the caller the writer. The caller must call
// release. Until then, another goroutine may call stop, which must not block.
func (w *writers) acquire(ctx context.Context, id string, stop func()) (release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()
	writer := &uploadWriter{stop: stop, done: make(chan struct{})}
	for {
		earlier := w.claim(id, writer)
		if earlier == nil {
			return func() { w.release(id, writer) }, nil
		}
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_UPLOAD,
				"upload %s: an earlier request that writes it has not ended within %s", id, takeoverWait)
		}
	}
}

// claim registers writer for the upload and returns nil. If there is already a writer, it stops and returns that one
// instead.
func (w *writers) claim(id string, writer *uploadWriter) *uploadWriter {
	w.mu.Lock()
	defer w.mu.Unlock()
	if earlier := w.active[id]; earlier != nil {
		earlier.stop()
		return earlier
	}
	if w.active == nil {
		w.active = map[string]*uploadWriter{}
	}
	w.active[id] = writer
	return nil
}

func (w *writers) release(id string, writer *uploadWriter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.active, id)
	close(writer.done)
}
