package api

import (
	"context"
	"io"
	"net"
	"net/http"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

type connKey struct{}

// withConn is the ConnContext function of the registry's server.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(withTrustedConn(ctx, c), connKey{}, socketOf(c))
}

// socketOf returns the connection below TLS, the PROXY protocol and this package's wrappers.
func socketOf(c net.Conn) net.Conn {
	switch wrapper := c.(type) {
	case interface{ NetConn() net.Conn }:
		return socketOf(wrapper.NetConn())
	case interface{ Raw() net.Conn }:
		return socketOf(wrapper.Raw())
	}
	return c
}

// coalescedBody returns a reader of the request's body that needs fewer system calls for a large upload.
func coalescedBody(r *http.Request) io.ReadCloser {
	if r.ProtoMajor != 1 { // an HTTP/2 connection also carries other requests
		return r.Body
	}
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return outbound.Coalesce(r.Body, r.ContentLength, conn)
}
