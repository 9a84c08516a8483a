package api

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// requestBody wraps a request body to enforce an idle timeout (API-2). For a request that is not long-running, it
// enforces a deadline for the whole body instead.
type requestBody struct {
	io.ReadCloser
	ctl         *http.ResponseController
	state       *requestState
	idleTimeout time.Duration
	// deadline applies to the whole body. If it is zero, only the idle timeout applies.
	deadline time.Time
	// wait tracks the Read that is in progress.
	wait      clientWait
	atEOF     atomic.Bool
	bytesRead atomic.Int64

	mu       sync.Mutex // guards the fields below and serializes changes to the read deadline
	extended time.Time
	// manualDeadline is true once the handler has set a read deadline itself.
	manualDeadline bool
}

func (b *requestBody) Read(p []byte) (int, error) {
	if b.atEOF.Load() {
		return 0, io.EOF // a deadline set now would expire in net/http's background read and cancel the request
	}
	begin := time.Now()
	b.extendDeadline(begin)
	b.wait.begin(begin)
	n, err := b.ReadCloser.Read(p)
	if b.wait.end() && err == nil {
		err = os.ErrDeadlineExceeded
	}
	b.state.clientWait.Add(int64(time.Since(begin)))
	b.bytesRead.Add(int64(n))
	if errors.Is(err, io.EOF) {
		b.atEOF.Store(true)
	}
	return n, err
}

// extendDeadline advances the read deadline. It leaves a deadline that the handler has set, and sets the deadline for the
// whole body only once.
func (b *requestBody) extendDeadline(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.extended.IsZero()
	if b.manualDeadline || (!first && !b.deadline.IsZero()) || now.Sub(b.extended) < b.idleTimeout/8 {
		return
	}
	b.extended = now
	deadline := now.Add(b.idleTimeout)
	if !b.deadline.IsZero() {
		deadline = b.deadline
	}
	_ = b.ctl.SetReadDeadline(deadline) // httptest's recorder does not support deadlines
}

// setDeadline sets the handler's own read deadline, limited to the deadline for the whole body.
func (b *requestBody) setDeadline(t time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.manualDeadline = true
	if !b.deadline.IsZero() && !b.atEOF.Load() && (t.IsZero() || t.After(b.deadline)) {
		t = b.deadline
	}
	return b.ctl.SetReadDeadline(t)
}
