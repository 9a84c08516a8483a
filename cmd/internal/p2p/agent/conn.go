package agent

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
)

// connBufferSize lets the largest frame be sent in two writes. crypto/tls alone makes a system call for each record of 16 KiB.
const connBufferSize = 288 << 10

var writeBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, connBufferSize) }}

// batchListener accepts connections of the type batchConn.
type batchListener struct{ net.Listener }

func (l batchListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &batchConn{Conn: conn}, nil
}

// batchConn is a connection below TLS that can combine writes. It is safe for concurrent use.
type batchConn struct {
	net.Conn

	mu     sync.Mutex // guards buffer, which is nil outside of batch
	buffer *bufio.Writer
}

type batchConnKey struct{}

// withBatchConn is an http.Server.ConnContext function that stores the connection below TLS under batchConnKey.
func withBatchConn(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(*tls.Conn); ok {
		return context.WithValue(ctx, batchConnKey{}, secure.NetConn())
	}
	return ctx
}

func (c *batchConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.buffer != nil {
		return c.buffer.Write(p)
	}
	return c.Conn.Write(p)
}

// batch combines the writes that send causes, and completes them before it returns. Calls must not overlap. A failed write closes the
// connection, because TLS considers the lost records sent.
func (c *batchConn) batch(send func() error) error {
	buffer := writeBuffers.Get().(*bufio.Writer)
	defer writeBuffers.Put(buffer)
	buffer.Reset(c.Conn)
	c.mu.Lock()
	c.buffer = buffer
	c.mu.Unlock()

	sendErr := send()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.buffer = nil
	if err := buffer.Flush(); err != nil {
		return errors.Join(err, c.Close())
	}
	return sendErr
}
