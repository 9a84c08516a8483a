package bench

import "sync"

// WithReadSize returns a client that shares the connections of c, and reads layers size bytes at a time.
func (c *Client) WithReadSize(size int) *Client {
	return &Client{
		Authorization: c.Authorization, addrs: c.addrs, tlsConfig: c.tlsConfig, transport: c.transport,
		buffers: &sync.Pool{New: func() any { return new(make([]byte, size)) }},
	}
}
