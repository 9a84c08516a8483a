package api

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// forwardedKey leads to the client's address as a proxy of Config.ForwardedTrusted told it; zero if it told none.
type forwardedKey struct{}

// fromClient answers a request of a trusted HTTP proxy as its client's (API-7). Logs and events read RemoteAddr, which then has
// no port; where the client is not known, they keep the proxy's.
func (s *Server) fromClient(r *http.Request) *http.Request {
	if len(s.cfg.ForwardedTrusted) == 0 || !contains(s.cfg.ForwardedTrusted, peerAddress(r)) {
		return r
	}
	var client netip.Addr
	if !contains(s.cfg.ProxyTrusted, peerAddress(r)) { // a TCP balancer passes on what its clients write
		client = s.forwardedFor(r.Header)
	}
	r = r.WithContext(context.WithValue(r.Context(), forwardedKey{}, client))
	if client.IsValid() {
		r.RemoteAddr = client.String()
	}
	return r
}

// forwardedFor answers the rightmost entry that is no trusted proxy. Each proxy appends its peer, so what stands further left
// is the client's own word. An entry that is no address, or a TCP balancer's, therefore ends the search without an answer.
func (s *Server) forwardedFor(h http.Header) netip.Addr {
	for _, line := range slices.Backward(h["X-Forwarded-For"]) {
		for end := len(line); end >= 0; {
			comma := strings.LastIndexByte(line[:end], ',')
			hop := parseHop(strings.Trim(line[comma+1:end], " \t"))
			if !hop.IsValid() || contains(s.cfg.ProxyTrusted, hop) {
				return netip.Addr{}
			}
			if !contains(s.cfg.ForwardedTrusted, hop) {
				return hop
			}
			end = comma
		}
	}
	return netip.Addr{}
}

// parseHop reads an address with or without a port; zero if it is neither.
func parseHop(text string) netip.Addr {
	if withPort, err := netip.ParseAddrPort(text); err == nil {
		return withPort.Addr().Unmap().WithZone("")
	}
	address, _ := netip.ParseAddr(text)
	return address.Unmap().WithZone("")
}
