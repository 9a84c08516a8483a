package api

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/pontoon-registry/pontoon/api/auth"
)

type balancerKey struct{}

// noteBalancer tells the requests of a connection that its peer is in Config.ProxyTrusted.
func noteBalancer(ctx context.Context, c net.Conn) context.Context {
	for {
		switch conn := c.(type) {
		case *trustedConn:
			return context.WithValue(ctx, balancerKey{}, conn)
		case interface{ NetConn() net.Conn }: // TLS, and each of our wrappers
			c = conn.NetConn()
		default:
			return ctx
		}
	}
}

// ClientAddress answers the address of who sends a request. It is zero where the peer speaks for others and does not say
// for whom, so that a list of addresses never lets in everybody behind a balancer: a peer in Config.ProxyTrusted without a
// PROXY header, an HTTP proxy outside Config.ForwardedTrusted, or one inside that names no client.
func ClientAddress(r *http.Request) netip.Addr {
	if client, ok := r.Context().Value(forwardedKey{}).(netip.Addr); ok {
		return client
	}
	if auth.Forwarded(r.Header) {
		return netip.Addr{}
	}
	return peerAddress(r)
}

// peerAddress answers who speaks HTTP on a connection: its other end, or whom a TCP balancer names. Zero if that names nobody.
func peerAddress(r *http.Request) netip.Addr {
	if balancer, ok := r.Context().Value(balancerKey{}).(*trustedConn); ok {
		if h := balancer.ProxyHeader(); h == nil || h.Command.IsLocal() {
			return netip.Addr{}
		}
	}
	return parseHop(r.RemoteAddr)
}

// AllowFrom answers 404 to every client that is not in one of ranges: who may
// not come in need not know of the door. Clients without a ClientAddress are refused too.
func AllowFrom(ranges []netip.Prefix, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !contains(ranges, ClientAddress(r)) {
			http.NotFound(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

func contains(ranges []netip.Prefix, a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	for _, p := range ranges {
		if p.Contains(a) {
			return true
		}
	}
	return false
}
