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
	// ReadCost is the memory for each byte that io.ReadAll returns.
	ReadCost = 2
)

// transfer is a read from a client, a write to it, or a stream.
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

// watch lets waiting requests abort a slow read or write, until stop is called.
func (r *Reservation) watch(setDeadline func(time.Time) error) (stop func()) {
	started := time.Now()
	done := r.AbortIfNeeded(maxClientDelay-r.clientDelay, func() {
		_ = setDeadline(time.Unix(1, 0)) // only the console's calls lack deadlines, and they have a timeout
	})
	return func() {
		done()
		r.clientDelay += time.Since(started)
	}
}

// Send writes to a client, which is disconnected if it is slow and other requests need the memory.
func (r *Reservation) Send(w http.ResponseWriter, data []byte) (int, error) {
	if r.counted(r.size) > 0 {
		stop := r.watch(http.NewResponseController(w).SetWriteDeadline)
		defer stop()
	}
	return w.Write(data)
}

// Flush is like Send for the buffered part of a response.
func (r *Reservation) Flush(w http.ResponseWriter) error {
	client := http.NewResponseController(w)
	if r.counted(r.size) > 0 {
		stop := r.watch(client.SetWriteDeadline)
		defer stop()
	}
	return client.Flush()
}

// Reader returns a reader that reserves ReadCost bytes for each byte of src. Its reads fail like Grow.
func (r *Reservation) Reader(ctx context.Context, src io.Reader) io.Reader {
	return &reader{ctx: ctx, memory: r, src: src}
}

// Body is like Reader for the body of req, which src reads. It disconnects slow clients as Send does. With HTTP/2 it does not wait
// for memory, because an unread body fills the flow control window and blocks all uploads on its connection.
func (r *Reservation) Body(w http.ResponseWriter, req *http.Request, src io.Reader) io.Reader {
	return &reader{ctx: req.Context(), memory: r, src: src, client: w, multiplexed: req.ProtoMajor == 2}
}

type reader struct {
	ctx    context.Context
	memory *Reservation
	src    io.Reader
	// client is nil unless src is a request body.
	client      http.ResponseWriter
	multiplexed bool
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.readSource(p)
	timeout := maxWait - r.memory.waited
	if r.multiplexed {
		timeout = 0
	}
	if err := r.memory.grow(r.ctx, ReadCost*int64(n), timeout); err != nil {
		return 0, err
	}
	return n, err
}

func (r *reader) readSource(p []byte) (int, error) {
	if r.client != nil && r.memory.counted(r.memory.size) > 0 {
		stop := r.memory.watch(http.NewResponseController(r.client).SetReadDeadline)
		defer stop()
	}
	return r.src.Read(p)
}
