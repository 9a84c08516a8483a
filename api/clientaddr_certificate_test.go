package api

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func TestTheCertificateOfATrustedProxyReachesNoHandler(t *testing.T) {
	ca := newTestCA(t)
	pair, err := tls.X509KeyPair(ca.issue(t, "lb-1"))
	if err != nil {
		t.Fatal(err)
	}
	conf := &tls.Config{RootCAs: ca.pool(), ServerName: "registry.test", Certificates: []tls.Certificate{pair}}
	_, withCert := withTLS(t, ca, func(c *TLSConfig) { c.LoginCAs = ca.pool })
	const here, remote, forwarded = "127.0.0.1/32", "198.51.100.1/32", "X-Forwarded-For: 192.0.2.7\r\n"
	for _, c := range []struct {
		name, proxies, balancers string
		peer, header             string // the address in the PROXY header, and an HTTP header
		wantCertificate          bool
	}{
		{"a direct client", remote, remote, "", "", true},
		{"a proxy", here, remote, "", forwarded, false},
		{"a proxy that names no client", here, remote, "", "", false},
		{"a client behind a TCP balancer", here, here, "192.0.2.7:1", "", true},
		{"a proxy behind a TCP balancer", remote, here, "198.51.100.1:1", forwarded, false},
		{"a proxy that also sends a PROXY header", here, here, "192.0.2.7:1", forwarded, false},
		{"a proxy in both lists without a PROXY header", here, here, "", "", false},
	} {
		node := start(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, len(r.TLS.PeerCertificates) > 0) }, func(cfg *Config) {
			withCert(cfg)
			cfg.ForwardedTrusted = []netip.Prefix{netip.MustParsePrefix(c.proxies)}
			cfg.ProxyTrusted = []netip.Prefix{netip.MustParsePrefix(c.balancers)}
		})
		var prefix []byte
		if c.peer != "" {
			prefix = proxyV2(c.peer)
		}
		_, got, err := rawRequest(t, node.registry.String(), conf, prefix, strings.Replace(pingRequest, "\r\n", "\r\n"+c.header, 1))
		if err != nil || got != fmt.Sprint(c.wantCertificate) {
			t.Errorf("%s: the handler sees a certificate: %s, %v", c.name, got, err)
		}
	}
}
