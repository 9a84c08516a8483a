package api

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/pontoon-registry/pontoon/api/auth"
)

type trustedConnKey struct{}

// withTrustedConn is an http.Server.ConnContext function. It stores the connection in the context if the peer is in
// Config.ProxyTrusted.
func withTrustedConn(ctx context.Context, c net.Conn) context.Context {
	for {
		switch conn := c.(type) {
		case *trustedConn:
			return context.WithValue(ctx, trustedConnKey{}, conn)
		case interface{ NetConn() net.Conn }: // tls.Conn and this package's wrappers
			c = conn.NetConn()
		default:
			return ctx
		}
	}
}

// ClientAddress returns the IP address of the client that sent a request.
//
// It returns the zero address if the peer is a proxy that did not reliably identify the client, so that an allow list
// never admits all clients of a load balancer. This applies to a peer in Config.ProxyTrusted that sent no PROXY header,
// to an HTTP proxy outside Config.ForwardedTrusted, and to a trusted HTTP proxy that named no client.
func ClientAddress(r *http.Request) netip.Addr {
	if client, ok := r.Context().Value(forwardedKey{}).(netip.Addr); ok {
		return client
	}
	if auth.Forwarded(r.Header) {
		return netip.Addr{}
	}
	return peerAddress(r)
}

// peerAddress returns the address of the HTTP peer: the other end of the connection, or the source in the PROXY header of
// a trusted TCP load balancer. It returns the zero address if such a load balancer named no source.
func peerAddress(r *http.Request) netip.Addr {
	if balancer, ok := r.Context().Value(trustedConnKey{}).(*trustedConn); ok {
		if h := balancer.ProxyHeader(); h == nil || h.Command.IsLocal() {
			return netip.Addr{}
		}
	}
	return parseAddr(r.RemoteAddr)
}

// AllowFrom returns a handler that passes requests from the given ranges to h. Other clients, including those without a
// [ClientAddress], get 404 so that they do not learn that the endpoint exists.
func AllowFrom(ranges []netip.Prefix, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !inRanges(ranges, ClientAddress(r)) {
			http.NotFound(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func inRanges(ranges []netip.Prefix, a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	for _, p := range ranges {
		if p.Contains(a) {
			return true
		}
	}
	return false
}
