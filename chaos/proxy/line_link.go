package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// For each direction of a connection, a line buffers at most queueLen chunks, plus one being read and one being written.
const (
	chunkSize = 16 << 10
	queueLen  = 64
)

// link is one proxied connection.
type link struct {
	line           *Line
	client, server *net.TCPConn
	stop           context.CancelFunc
}

// chunk is the result of one read: data, or the error that ended the stream.
type chunk struct {
	data   []byte
	err    error // io.EOF for a half-close
	at     time.Time
	jitter float64 // random factor between -1 and 1
}

// run copies data in both directions until both have ended.
func (k *link) run(ctx context.Context) {
	var group sync.WaitGroup
	for way, ends := range [][2]*net.TCPConn{Up: {k.client, k.server}, Down: {k.server, k.client}} {
		queue := make(chan chunk, queueLen)
		group.Go(func() { read(ctx, ends[0], queue) })
		group.Go(func() { k.write(ctx, Way(way), ends[1], queue) })
	}
	group.Wait()
}

// read queues chunks from a connection until it ends.
func read(ctx context.Context, from *net.TCPConn, queue chan<- chunk) {
	buf := make([]byte, chunkSize)
	for {
		n, err := from.Read(buf)
		for _, p := range []chunk{{data: bytes.Clone(buf[:n])}, {err: err}} {
			if len(p.data) == 0 && p.err == nil {
				continue
			}
			p.at, p.jitter = time.Now(), 2*rand.Float64()-1
			select {
			case queue <- p:
			case <-ctx.Done():
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// write delivers queued chunks according to the current mode.
func (k *link) write(ctx context.Context, way Way, to *net.TCPConn, queue <-chan chunk) {
	var delivered int64
	closed := false
	for {
		s := k.line.currentState()
		if s.mode.flow(way).Closed && !closed {
			closed = true
			_ = to.CloseWrite() // fails harmlessly if the connection has already ended
		}
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
			continue
		case p := <-queue:
			s, ok := k.hold(ctx, way, p)
			switch {
			case !ok:
				return
			case errors.Is(p.err, io.EOF):
				_ = to.CloseWrite()
				return
			case p.err != nil: // propagate the sender's RST
				k.reset()
				return
			case closed || s.mode.flow(way).Closed:
				continue
			}
			if !k.send(s, way, to, p.data, delivered) {
				return
			}
			delivered += int64(len(p.data))
		}
	}
}

// send writes data, or the part before a cut. It returns false if the connection has ended.
func (k *link) send(s *state, way Way, to *net.TCPConn, data []byte, delivered int64) bool {
	if limit := s.mode.flow(way).CutAfter; limit > 0 && delivered < limit && delivered+int64(len(data)) >= limit && k.line.claimCut(s, way) {
		n, _ := to.Write(data[:limit-delivered])
		k.line.count.bytes[way].Add(int64(n))
		k.close()
		return false
	}
	n, err := to.Write(data)
	k.line.count.bytes[way].Add(int64(n))
	if err != nil {
		k.reset()
		return false
	}
	return true
}

// hold waits until the mode allows a chunk to be delivered, and returns the state at that time.
func (k *link) hold(ctx context.Context, way Way, p chunk) (*state, bool) {
	reservedIn := (*state)(nil) // the state whose rate limiter holds this chunk's reservation
	var reservedUntil time.Time // when the reservation is due
	for {
		s := k.line.currentState()
		f := s.mode.flow(way)
		due := p.at.Add(f.delay(p.jitter) + time.Duration(k.line.roundTrip.Load())/2)
		if limit := s.limits[way]; limit != nil {
			if reservedIn != s {
				reservedIn, reservedUntil = s, time.Now().Add(limit.ReserveN(time.Now(), len(p.data)).Delay())
			}
			due = later(due, reservedUntil)
		}
		left := time.Until(due)
		if !f.Hole && left <= 0 {
			return s, true
		}
		timer := time.NewTimer(left)
		var tick <-chan time.Time
		if !f.Hole {
			tick = timer.C
		}
		select {
		case <-tick:
		case <-s.changed:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return nil, false
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// reset closes both sides with an RST.
func (k *link) reset() {
	k.stop()
	reset(k.client)
	reset(k.server)
}

// close closes both sides after the data already written.
func (k *link) close() {
	k.stop()
	closeConn(k.client)
	closeConn(k.server)
}
