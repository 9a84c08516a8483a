package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is the number of unread bytes from which a write waits. Without a buffer, as in net.Pipe, two TLS peers that write at
// the same time would block each other.
const window = 1 << 20

// stream is one direction of a connection.
type stream struct {
	mu                          sync.Mutex // guards the fields below
	changed                     sync.Cond
	data                        bytes.Buffer
	readerClosed, writerClosed  bool
	readDeadline, writeDeadline time.Time
}

// update calls change with the lock held, and wakes the reader and the writer.
func (s *stream) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// wait blocks until the stream changes or the deadline passes. The caller holds the lock.
func (s *stream) wait(deadline time.Time) {
	if !deadline.IsZero() {
		timer := time.AfterFunc(time.Until(deadline), func() { s.update(func() {}) })
		defer timer.Stop()
	}
	s.changed.Wait()
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

type conn struct {
	in, out       *stream
	local, remote net.Addr
}

// connect returns both ends of a new connection.
func connect(from, to net.Addr) (client, server net.Conn) {
	up, down := &stream{}, &stream{}
	up.changed.L, down.changed.L = &up.mu, &down.mu
	return &conn{down, up, from, to}, &conn{up, down, to, from}
}

func (c *conn) Read(p []byte) (int, error) {
	s := c.in
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.readerClosed:
			return 0, net.ErrClosed
		case expired(s.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case s.data.Len() > 0:
			s.changed.Broadcast()
			return s.data.Read(p)
		case s.writerClosed:
			return 0, io.EOF
		}
		s.wait(s.readDeadline)
	}
}

func (c *conn) Write(p []byte) (int, error) {
	s := c.out
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.writerClosed:
			return 0, net.ErrClosed
		case expired(s.writeDeadline):
			return 0, os.ErrDeadlineExceeded
		case s.data.Len() < window: // As with TCP, the first writes after the peer has closed succeed.
			s.changed.Broadcast()
			return s.data.Write(p)
		case s.readerClosed:
			return 0, syscall.EPIPE
		}
		s.wait(s.writeDeadline)
	}
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.readerClosed = true })
	c.out.update(func() { c.out.writerClosed = true })
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeDeadline = t })
	return nil
}
