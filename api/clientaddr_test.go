package api

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func TestLoadBalancerAddressIsNotAClientAddress(t *testing.T) {
	ca := newTestCA(t)
	_, withCert := withTLS(t, ca, nil)
	echoAddress := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, ClientAddress(r)) }
	trust := func(c *Config) { c.ProxyTrusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} }
	direct, plain, secure := start(t, echoAddress, nil), start(t, echoAddress, trust), start(t, echoAddress, func(c *Config) { trust(c); withCert(c) })
	check := func(r *testServer, conf *tls.Config, header, request, want string) {
		t.Helper()
		if _, got, err := rawRequest(t, r.registry.String(), conf, []byte(header), request); err != nil || got != want {
			t.Errorf("%q %q: got %q, %v, expected %q", header, request, got, err, want)
		}
	}
	unknown := netip.Addr{}.String()
	for header, want := range map[string]string{
		"": unknown, "PROXY UNKNOWN\r\n": unknown, string(proxyV2("")): unknown,
		string(proxyV2("192.0.2.7:1")): "192.0.2.7", string(proxyV2("127.0.0.9:1")): "127.0.0.9",
	} {
		check(plain, nil, header, pingRequest, want)
		check(secure, &tls.Config{RootCAs: ca.pool(), ServerName: "registry.test"}, header, pingRequest, want)
	}
	check(direct, nil, "", pingRequest, "127.0.0.1")
	check(direct, nil, "", strings.Replace(pingRequest, "\r\n", "\r\nX-Forwarded-For: 192.0.2.7\r\n", 1), unknown)
}
