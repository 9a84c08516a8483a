package budget

import (
	"context"
	"io"
	"net/http"
	"time"
)

const (
	// maxClientDelay is how long the reads and writes of a request may take in total, if other requests need its memory.
	maxClientDelay = 5 * time.Second
	// maxMultiplexedWait is like maxWait for an HTTP/2 body. An unread body fills the flow control window and blocks all uploads on
	// its connection, so this is well below maxClientDelay.
	maxMultiplexedWait = 2 * time.Second
	// readCost is the memory for each byte that io.ReadAll returns.
	readCost = 2
)

// transfer is a read from a client or an upstream, a write to a client, or a stream.
type transfer struct {
	slowAt time.Time
	abort  func()
}

func (p *Pool) abortSlowTransfers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.transfers {
		if time.Now().After(t.slowAt) {
			t.abort()
		}
	}
}

// AbortIfNeeded lets requests that wait for the reserved memory call abort, from the end of delay until stop is called. abort must not
// block.
func (r *Reservation) AbortIfNeeded(delay time.Duration, abort func()) (stop func()) {
	if r.counted(r.size) == 0 {
		return func() {}
	}
	p, t := r.pool, &transfer{slowAt: time.Now().Add(delay), abort: abort}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transfers[t] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.transfers, t)
	}
}

// AbortIfSlow is AbortIfNeeded for a wait for a client or an upstream. All such waits of a request share maxClientDelay.
func (r *Reservation) AbortIfSlow(abort func()) (stop func()) {
	started := time.Now()
	done := r.AbortIfNeeded(maxClientDelay-r.clientDelay, abort)
	return func() {
		done()
		r.clientDelay += time.Since(started)
	}
}

// expire returns a function that aborts a read or write.
func expire(setDeadline func(time.Time) error) func() {
	return func() { _ = setDeadline(time.Unix(1, 0)) } // only the console's calls lack deadlines, and they have a timeout
}

// Send writes to a client, which is disconnected if it is slow and other requests need the memory.
func (r *Reservation) Send(w http.ResponseWriter, data []byte) (int, error) {
	if r.counted(r.size) > 0 {
		stop := r.AbortIfSlow(expire(http.NewResponseController(w).SetWriteDeadline))
		defer stop()
	}
	return w.Write(data)
}

// Flush is like Send for the buffered part of a response.
func (r *Reservation) Flush(w http.ResponseWriter) error {
	client := http.NewResponseController(w)
	if r.counted(r.size) > 0 {
		stop := r.AbortIfSlow(expire(client.SetWriteDeadline))
		defer stop()
	}
	return client.Flush()
}

// Reader returns a reader that reserves readCost bytes for each byte of src. Its reads fail like Grow. If src is slow and other requests
// need the memory, they call abort, and the read returns ErrExhausted. abort is nil if src never blocks.
func (r *Reservation) Reader(ctx context.Context, src io.Reader, abort func()) io.Reader {
	return &reader{ctx: ctx, memory: r, src: src, abort: abort}
}

// Body is like Reader for the body of req, which src reads.
func (r *Reservation) Body(w http.ResponseWriter, req *http.Request, src io.Reader) io.Reader {
	abort := expire(http.NewResponseController(w).SetReadDeadline)
	return &reader{ctx: req.Context(), memory: r, src: src, abort: abort, multiplexed: req.ProtoMajor == 2}
}

type reader struct {
	ctx         context.Context
	memory      *Reservation
	src         io.Reader
	abort       func()
	multiplexed bool
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.readSource(p)
	limit := maxWait
	if r.multiplexed {
		limit = maxMultiplexedWait
	}
	if err := r.memory.grow(r.ctx, readCost*int64(n), limit-r.memory.waited); err != nil {
		return 0, err
	}
	return n, err
}

func (r *reader) readSource(p []byte) (int, error) {
	if r.abort == nil || r.memory.counted(r.memory.size) == 0 {
		return r.src.Read(p)
	}
	aborted := false // guarded by the pool's mutex until stop returns
	stop := r.memory.AbortIfSlow(func() {
		aborted = true
		r.abort()
	})
	n, err := r.src.Read(p)
	stop()
	if aborted {
		return 0, ErrExhausted
	}
	return n, err
}
