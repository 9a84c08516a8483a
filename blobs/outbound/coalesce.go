package outbound

import (
	"io"
	"net"
	"sync"
	"time"
)

const (
	// lowWater is how many bytes of a large response the kernel collects before it wakes the reader.
	lowWater = 512 << 10
	// coalesceTimeout is how long a read may wait for that many bytes. The rest of the response is then read as it arrives.
	coalesceTimeout = 100 * time.Millisecond
)

// Coalesce returns a reader of an HTTP/1.1 response body of length bytes that arrives on conn. The reader is woken less often, which saves
// CPU time if the server sends small packets. A slow response is delayed by at most 100 ms, once. Outside Linux, it has no effect.
func Coalesce(body io.ReadCloser, length int64, conn net.Conn) io.ReadCloser {
	raw := rawConn(conn)
	if raw == nil || length < 4*lowWater {
		return body
	}
	setLowWater(raw, lowWater)
	c := &coalescedBody{body: body, left: length, restore: sync.OnceFunc(func() { setLowWater(raw, 1) })}
	c.timer = time.AfterFunc(coalesceTimeout, c.restore)
	c.timer.Stop()
	return c
}

type coalescedBody struct {
	body io.ReadCloser
	left int64
	// restore ends the coalescing. It must run before the body ends, because the connection is then reused.
	restore func()
	timer   *time.Timer
}

func (c *coalescedBody) Read(p []byte) (int, error) {
	p = p[:min(len(p), 2*lowWater)]
	if c.left <= 2*lowWater { // the margin covers the buffers of TLS and net/http
		c.restore()
	}
	c.timer.Reset(coalesceTimeout)
	defer c.timer.Stop()
	n, err := c.body.Read(p)
	c.left -= int64(n)
	return n, err
}

func (c *coalescedBody) Close() error {
	c.restore()
	return c.body.Close()
}
