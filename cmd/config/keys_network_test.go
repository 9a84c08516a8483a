package config

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/metrics"
)

func TestHTTPNetSelectsTheIPVersionUnlessTheAddressHasTheOther(t *testing.T) {
	for _, c := range []struct{ net, addr, want string }{
		{"tcp4", ":5000", "tcp4"}, {"tcp6", ":5000", "tcp6"}, {"tcp4", "127.0.0.1:5000", "tcp4"}, {"tcp6", "[::1]:5000", "tcp6"},
		{"tcp6", "127.0.0.1:5000", "tcp"}, {"tcp4", "[::1]:5000", "tcp"},
	} {
		l := mustParse(t, "version: 0.1\nauth: none\nhttp: {tls: none, net: "+c.net+", addr: '"+c.addr+"'}\n")
		cfg, err := l.ForAPI(testHost(), nil, metrics.New(), slog.New(slog.DiscardHandler))
		if err != nil || cfg.Network != c.want || (len(l.Notices) > 0) != (c.net != c.want) {
			t.Errorf("%+v: got %s, %q, %v", c, cfg.Network, l.Notices, err)
		}
	}
	if got := problems(t, "version: 0.1\nhttp: {net: unix}\n"); !strings.Contains(got, "put a proxy in front") {
		t.Errorf("unix: got %q", got)
	}
}
