package oci

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"time"
)

// body reads a request body. It extends the connection's read deadline while bytes arrive, so only a stalled client is
// disconnected. One goroutine reads; any goroutine may call interrupt.
type body struct {
	r    io.Reader
	ctl  *http.ResponseController
	idle time.Duration
	// renewed is when the deadline was last extended.
	renewed time.Time
	// idleTimer ends a stalled HTTP/2 Read, and is nil for HTTP/1. A deadline does not work for HTTP/2: net/http ends the
	// body permanently if it expires between Reads, for example while the store is slow.
	idleTimer *time.Timer
	bytesRead int64

	// mu guards the fields below and orders deadline changes.
	mu       sync.Mutex
	stopped  bool
	finished bool
}

// setBodyDeadline sets an initial read deadline, so that an unread body cannot hold the connection forever while net/http
// discards it.
func setBodyDeadline(w http.ResponseWriter, r *http.Request, idle time.Duration) {
	if r.ContentLength != 0 {
		// Only test recorders lack deadlines, so the error is ignored.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(idle))
	}
}

func newBody(c *call) *body {
	b := &body{r: c.r.Body, ctl: http.NewResponseController(c.w), idle: c.IdleTimeout}
	if c.r.ProtoMajor == 2 && c.r.ContentLength != 0 {
		_ = b.ctl.SetReadDeadline(time.Time{}) // clear the initial deadline
		b.idleTimer = time.AfterFunc(b.idle, b.expire)
		b.idleTimer.Stop()
	}
	return b
}

// expire ends a blocked HTTP/2 Read.
func (b *body) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.finished {
		_ = b.ctl.SetReadDeadline(time.Unix(1, 0))
	}
}

// Read returns errStalled if no byte arrives within the idle timeout, errTakenOver after interrupt, and
// io.ErrUnexpectedEOF or the connection's error if the client disconnects.
func (b *body) Read(p []byte) (int, error) {
	if err := b.renew(); err != nil {
		return 0, err
	}
	n, err := b.r.Read(p)
	if b.idleTimer != nil {
		b.idleTimer.Stop()
	}
	b.bytesRead += int64(n)
	if err == nil {
		return n, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == io.EOF {
		// A deadline that expires after the body would cancel the request's context.
		b.finished = true
		_ = b.ctl.SetReadDeadline(time.Time{})
		return n, err
	}
	if b.stopped {
		return n, errTakenOver
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, errStalled
	}
	return n, err
}

// renew extends the deadline once a quarter of the idle timeout has passed. At least the full timeout always remains, and
// few system calls are made.
func (b *body) renew() error {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return errTakenOver
	}
	if b.idleTimer != nil {
		b.idleTimer.Reset(b.idle)
		return nil
	}
	if now.Sub(b.renewed) < b.idle/4 {
		return nil
	}
	b.renewed = now
	_ = b.ctl.SetReadDeadline(now.Add(b.idle + b.idle/4))
	return nil
}

// interrupt makes the current Read and all later ones fail.
func (b *body) interrupt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	if !b.finished {
		_ = b.ctl.SetReadDeadline(time.Unix(1, 0))
	}
}

// discard skips up to n bytes, so that the client can finish sending before it reads the response.
func (b *body) discard(n int64) {
	_, _ = io.CopyN(io.Discard, b, n) // unread bytes make net/http close the connection
}
