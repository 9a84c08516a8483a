package api

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// proxyHeaderCases holds PROXY headers as nginx, HAProxy and Envoy send them, and invalid headers. If the sender is
// trusted, client is the prefix of the expected remote address and logged is part of the expected log line.
var proxyHeaderCases = map[string]struct {
	header, client, logged string
}{
	"version 1":                  {"PROXY TCP4 192.0.2.7 192.0.2.10 40000 5000\r\n", "192.0.2.7:40000", ""},
	"version 1, IPv6":            {"PROXY TCP6 2001:db8::7 2001:db8::10 40000 5000\r\n", "[2001:db8::7]:40000", ""},
	"version 1, unknown":         {"PROXY UNKNOWN\r\n", "127.0.0.1:", ""},
	"version 2":                  {string(proxyV2("192.0.2.7:40000")), "192.0.2.7:40000", ""},
	"version 2, local":           {string(proxyV2("")), "127.0.0.1:", ""},
	"none":                       {"", "127.0.0.1:", "no PROXY protocol header came"},
	"version 1, cut":             {"PROXY TCP4 192.0.2.7\r\n", "", "cannot be used"},
	"version 2, family unspoken": {"\r\n\r\n\x00\r\nQUIT\n\x21\x00\x00\x00", "", "cannot be used"},
	"version 2, unix socket":     {"\r\n\r\n\x00\r\nQUIT\n\x21\x31\x00\xd8" + strings.Repeat("\x00", 216), "", "cannot be used"},
}

func TestTrustedProxyHeaderSetsClientAddress(t *testing.T) {
	ca := newTestCA(t)
	for name, c := range proxyHeaderCases {
		t.Run(name, func(t *testing.T) {
			_, withCert := withTLS(t, ca, nil)
			trust := func(c *Config) { c.ProxyTrusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} }
			plain, secure := start(t, echoRemoteAddr, trust), start(t, echoRemoteAddr, func(c *Config) { trust(c); withCert(c) })
			for range 3 {
				res, body, err := rawRequest(t, plain.registry.String(), nil, []byte(c.header), pingRequest)
				if c.client == "" && err == nil {
					t.Errorf("answered %d %q", res.StatusCode, body)
				}
				if c.client != "" && (err != nil || res.StatusCode != http.StatusOK || !strings.HasPrefix(body, c.client)) {
					t.Errorf("%d %q, %v", res.StatusCode, body, err)
				}
			}
			_, body, err := rawRequest(t, secure.registry.String(), &tls.Config{RootCAs: ca.pool(), ServerName: "registry.test"}, []byte(c.header), pingRequest)
			if (err == nil) != (c.client != "") || !strings.HasPrefix(body, c.client) {
				t.Errorf("over TLS: %q, %v", body, err)
			}
			for _, r := range []*testServer{plain, secure} {
				r.wantOneProxyLogLine(t, c.logged)
			}
		})
	}
}

func TestUntrustedProxyHeaderIsRejected(t *testing.T) {
	for name, trusted := range map[string][]netip.Prefix{"nobody is trusted": nil, "another is": {netip.MustParsePrefix("10.0.0.0/8")}} {
		t.Run(name, func(t *testing.T) {
			for what, c := range proxyHeaderCases {
				r := start(t, echoRemoteAddr, func(c *Config) { c.ProxyTrusted = trusted })
				for range 3 {
					res, body, err := rawRequest(t, r.registry.String(), nil, []byte(c.header), pingRequest)
					if answered := err == nil && res.StatusCode == http.StatusOK; answered != (c.header == "") || answered && !strings.HasPrefix(body, "127.0.0.1:") {
						t.Errorf("%s: %d %q, %v", what, res.StatusCode, body, err)
					}
				}
				if c.header == "" {
					r.wantOneProxyLogLine(t, "")
				} else {
					r.wantOneProxyLogLine(t, "does not have")
				}
			}
		})
	}
}

// wantOneProxyLogLine stops the server and checks that it logged exactly one line about the PROXY protocol, containing
// text and the peer's address. If text is empty, there must be no such line.
func (r *testServer) wantOneProxyLogLine(t *testing.T, text string) {
	t.Helper()
	r.stop()
	if err := r.wait(); err != nil {
		t.Error(err)
	}
	var lines []string
	for line := range strings.Lines(r.log.String()) {
		if strings.Contains(line, "PROXY protocol header") {
			lines = append(lines, line)
		}
	}
	switch {
	case text == "" && len(lines) == 0:
	case text != "" && len(lines) == 1 && strings.Contains(lines[0], text) && strings.Contains(lines[0], `"address":"127.0.0.1"`):
	default:
		t.Errorf("want one line that says %q, got %q", text, lines)
	}
}

// TestTCPHealthCheckIsNotLogged verifies that a health check that connects and closes without sending data is not logged.
func TestTCPHealthCheckIsNotLogged(t *testing.T) {
	r := start(t, echoRemoteAddr, func(c *Config) { c.ProxyTrusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} })
	for range 3 {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", r.registry.String())
		if err != nil {
			t.Fatal(err)
		}
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, c)
		_ = c.Close()
	}
	r.wantOneProxyLogLine(t, "")
}

func TestPeerLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPeerLog(nil, 0, "")
		count := func() (logged int) {
			for i := range 100_000 {
				if n.allow(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}).String()) {
					logged++
				}
			}
			return logged
		}
		if first, again := count(), count(); first != maxLoggedPeers || again != 0 {
			t.Errorf("%d, then %d", first, again)
		}
		time.Sleep(peerLogInterval)
		if later := count(); later != maxLoggedPeers {
			t.Errorf("an hour later %d", later)
		}
	})
}
