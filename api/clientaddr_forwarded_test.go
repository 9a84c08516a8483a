package api

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func TestXForwardedForIsUsedOnlyFromTrustedProxies(t *testing.T) {
	node := func(proxies, balancers string) *testServer {
		echoAddress := func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, ClientAddress(r), " ", parseAddr(r.RemoteAddr))
		}
		return start(t, echoAddress, func(c *Config) {
			c.ForwardedTrusted = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24"), netip.MustParsePrefix(proxies)}
			c.ProxyTrusted = []netip.Prefix{netip.MustParsePrefix(balancers)}
		})
	}
	const here, remote, unknown = "127.0.0.1/32", "198.51.100.99/32", "invalid IP 127.0.0.1"
	proxied, direct, balanced, both := node(here, remote), node(remote, remote), node(remote, here), node(here, here)
	for _, c := range []struct {
		name        string
		node        *testServer
		peer, lines string // the address in the PROXY header, and the X-Forwarded-For lines
		want        string // the address for allow lists, then the address for logs and events
	}{
		{"one proxy", proxied, "", "192.0.2.7", "192.0.2.7 192.0.2.7"},
		{"the client's own word", proxied, "", "192.0.2.1, 192.0.2.7", "192.0.2.7 192.0.2.7"},
		{"the client's own line", proxied, "", "192.0.2.1\n192.0.2.7", "192.0.2.7 192.0.2.7"},
		{"more proxies", proxied, "", "x,192.0.2.7,\t198.51.100.1\n::ffff:198.51.100.2", "192.0.2.7 192.0.2.7"},
		{"a port", proxied, "", "[2001:db8::7]:4711", "2001:db8::7 2001:db8::7"},
		{"a zone", proxied, "", "fe80::7%any text", "fe80::7 fe80::7"},
		{"no header", proxied, "", "", unknown},
		{"proxies alone", proxied, "", "198.51.100.1", unknown},
		{"no address", proxied, "", "192.0.2.1, unknown", unknown},
		{"an empty entry", proxied, "", "192.0.2.1,", unknown},
		{"a balancer before the proxy", proxied, "", "192.0.2.1, 198.51.100.99", unknown},
		{"a stranger", direct, "", "192.0.2.1", unknown},
		{"a client", direct, "", "", "127.0.0.1 127.0.0.1"},
		{"a balancer's client", balanced, "192.0.2.7:1", "192.0.2.1", "invalid IP 192.0.2.7"},
		{"a proxy before the balancer", balanced, "198.51.100.1:1", "192.0.2.7", "192.0.2.7 192.0.2.7"},
		{"a balancer in both lists", both, "192.0.2.7:1", "192.0.2.1", "invalid IP 192.0.2.7"},
		{"a balancer in both lists before another", both, "127.0.0.1:1", "192.0.2.1", unknown},
		{"a silent balancer in both lists", both, "", "192.0.2.1", unknown},
	} {
		var header []byte
		if c.peer != "" {
			header = proxyV2(c.peer)
		}
		lines := "\r\n"
		for line := range strings.Lines(c.lines) {
			lines += "X-Forwarded-For: " + strings.TrimSpace(line) + "\r\n"
		}
		if _, got, err := rawRequest(t, c.node.registry.String(), nil, header, strings.Replace(pingRequest, "\r\n", lines, 1)); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v, expected %q", c.name, got, err, c.want)
		}
	}
}
