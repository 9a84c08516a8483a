package cluster

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// segment is the data of one Write, or the end of the stream.
type segment struct {
	data []byte
	end  error
	// at is the arrival time. It is zero while the segment is held.
	at time.Time
}

// pipe is one direction of a connection, guarded by simNetwork.mu. Writes never block, because HTTP/2 flow control limits
// the data in flight.
type pipe struct {
	from, to *simHost
	segments []segment
	last     time.Time
	wake     chan struct{}
}

func (p *pipe) push(c segment) {
	w := p.from.net
	if !w.holds(p.from, p.to) && (len(p.segments) == 0 || !p.segments[len(p.segments)-1].at.IsZero()) {
		c.at = time.Now().Add(w.delay(p.from.ip, p.to.ip))
		if c.at.Before(p.last) {
			c.at = p.last
		}
		p.last = c.at
	}
	p.segments = append(p.segments, c)
	p.signal()
}

func (p *pipe) release(at time.Time) {
	for i := range p.segments {
		if p.segments[i].at.IsZero() {
			p.segments[i].at, p.last = at, at
		}
	}
	p.signal()
}

func (p *pipe) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// simConn is one end of a connection.
type simConn struct {
	host          *simHost
	peer          *simConn
	in, out       *pipe
	local, remote net.Addr
	dialled       bool
	readBy        *deadline
	err           error // why the connection has ended; guarded by simNetwork.mu
}

// fail ends this side of the connection. The caller holds simNetwork.mu.
func (c *simConn) fail(err error) {
	if c.err == nil {
		c.err = err
		c.in.signal()
		delete(c.host.net.conns, c)
	}
}

func (c *simConn) Read(b []byte) (int, error) {
	for {
		n, wait, err := c.take(b)
		if n > 0 || err != nil {
			return n, err
		}
		var arrives <-chan time.Time
		if wait > 0 {
			t := time.NewTimer(wait)
			defer t.Stop()
			arrives = t.C
		}
		select {
		case <-c.in.wake:
		case <-arrives:
		case <-c.readBy.passed():
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (c *simConn) take(b []byte) (n int, wait time.Duration, err error) {
	w := c.host.net
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.err != nil {
		return 0, 0, c.err
	}
	if len(c.in.segments) == 0 || c.in.segments[0].at.IsZero() {
		return 0, 0, nil
	}
	p := &c.in.segments[0]
	if wait = time.Until(p.at); wait > 0 {
		return 0, wait, nil
	}
	if p.end != nil {
		if !errors.Is(p.end, io.EOF) {
			c.fail(p.end)
		}
		return 0, 0, p.end
	}
	n = copy(b, p.data)
	if p.data = p.data[n:]; len(p.data) == 0 {
		c.in.segments = c.in.segments[1:]
	}
	return n, 0, nil
}

func (c *simConn) Write(b []byte) (int, error) {
	w := c.host.net
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	if c.peer.err != nil && !w.holds(c.host, c.peer.host) {
		// A host at that address resets the unknown connection. Without a host, there is no response.
		if now := w.hosts[c.peer.host.ip]; now != nil && (!now.dead || !now.silent) {
			c.fail(syscall.ECONNRESET)
			return 0, c.err
		}
	}
	w.sent++
	c.out.push(segment{data: append([]byte(nil), b...)})
	return len(b), nil
}

func (c *simConn) Close() error {
	w := c.host.net
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.err == nil {
		c.out.push(segment{end: io.EOF})
	}
	c.fail(net.ErrClosed)
	return nil
}

func (c *simConn) LocalAddr() net.Addr                { return c.local }
func (c *simConn) RemoteAddr() net.Addr               { return c.remote }
func (c *simConn) SetDeadline(t time.Time) error      { return c.SetReadDeadline(t) }
func (c *simConn) SetReadDeadline(t time.Time) error  { c.readBy.set(t); return nil }
func (c *simConn) SetWriteDeadline(_ time.Time) error { return nil } // writes never block

// deadline implements a read deadline, like that of net.Pipe.
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	over  chan struct{}
}

func newDeadline() *deadline { return &deadline{over: make(chan struct{})} }

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	select {
	case <-d.over:
		d.over = make(chan struct{})
	default:
	}
	switch over := d.over; {
	case t.IsZero():
	case !time.Now().Before(t):
		close(over)
	default:
		d.timer = time.AfterFunc(time.Until(t), func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			if over == d.over {
				select {
				case <-over:
				default:
					close(over)
				}
			}
		})
	}
}

func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.over
}
