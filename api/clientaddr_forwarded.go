package api

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
)

// forwardedKey is the context key for the client address that a trusted HTTP proxy reported. The address is zero if the
// proxy reported none.
type forwardedKey struct{}

// withForwardedClient attributes a request from a trusted HTTP proxy to the proxy's client (API-7). It sets RemoteAddr,
// which logs and events use, to the client's address without a port. If the client is unknown, RemoteAddr remains the
// proxy's address.
func (s *Server) withForwardedClient(r *http.Request) *http.Request {
	if len(s.cfg.ForwardedTrusted) == 0 {
		return r
	}
	r = s.withoutProxyCertificate(r)
	if !inRanges(s.cfg.ForwardedTrusted, peerAddress(r)) {
		return r
	}
	var client netip.Addr
	if !inRanges(s.cfg.ProxyTrusted, peerAddress(r)) { // X-Forwarded-For from a TCP load balancer is written by its client
		client = s.forwardedFor(r.Header)
	}
	r = r.WithContext(context.WithValue(r.Context(), forwardedKey{}, client))
	if client.IsValid() {
		r.RemoteAddr = client.String()
	}
	return r
}

// withoutProxyCertificate removes the TLS client certificate from the request of a trusted HTTP proxy. The certificate
// identifies the proxy, and would otherwise log in all its clients.
func (s *Server) withoutProxyCertificate(r *http.Request) *http.Request {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !s.isFromHTTPProxy(r) {
		return r
	}
	state := *r.TLS
	state.PeerCertificates, state.VerifiedChains = nil, nil
	r = r.WithContext(r.Context())
	r.TLS = &state
	return r
}

// isFromHTTPProxy reports whether a trusted HTTP proxy is the TLS client of a request.
func (s *Server) isFromHTTPProxy(r *http.Request) bool {
	if inRanges(s.cfg.ForwardedTrusted, parseAddr(r.RemoteAddr)) {
		return true
	}
	// An HTTP proxy can name its client in a PROXY header too. Only its HTTP headers distinguish it from a TCP load balancer.
	conn, ok := r.Context().Value(trustedConnKey{}).(*trustedConn)
	return ok && auth.Forwarded(r.Header) && inRanges(s.cfg.ForwardedTrusted, parseAddr(conn.Raw().RemoteAddr().String()))
}

// forwardedFor returns the rightmost X-Forwarded-For entry that is not a trusted proxy. Each proxy appends its peer, so
// the client controls all entries further left. The search therefore ends with the zero address at a malformed entry or
// at the address of a TCP load balancer.
func (s *Server) forwardedFor(h http.Header) netip.Addr {
	for _, line := range slices.Backward(h["X-Forwarded-For"]) {
		for end := len(line); end >= 0; {
			comma := strings.LastIndexByte(line[:end], ',')
			hop := parseAddr(strings.Trim(line[comma+1:end], " \t"))
			if !hop.IsValid() || inRanges(s.cfg.ProxyTrusted, hop) {
				return netip.Addr{}
			}
			if !inRanges(s.cfg.ForwardedTrusted, hop) {
				return hop
			}
			end = comma
		}
	}
	return netip.Addr{}
}

// parseAddr parses an IP address with an optional port. It returns the zero address for invalid input.
func parseAddr(text string) netip.Addr {
	if withPort, err := netip.ParseAddrPort(text); err == nil {
		return withPort.Addr().Unmap().WithZone("")
	}
	address, _ := netip.ParseAddr(text)
	return address.Unmap().WithZone("")
}
