package notify

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestOnlyWebhooksWithTheOptionUseTheProxy(t *testing.T) {
	var proxied atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxied.Add(1)
		switch {
		case r.Method == http.MethodConnect:
			http.Error(w, "CANARY", http.StatusProxyAuthRequired)
		case r.URL.Path == "/redirect":
			http.Redirect(w, r, "http://denied.test/", http.StatusTemporaryRedirect)
		}
	}))
	defer proxy.Close()
	addresses := map[string]string{"proxy.test": "192.0.2.1", "denied.test": "198.51.100.1"}
	dialer := egress.New(egress.Config{
		Deny: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")},
		Resolve: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if addresses[host] == "" {
				return nil, &net.DNSError{IsNotFound: true}
			}
			return []netip.Addr{netip.MustParseAddr(addresses[host])}, nil
		},
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, proxy.Listener.Addr().String())
		},
	})
	w := &harness{t: t}
	var err error
	w.keys, err = trust.New([]string{trust.GenerateSecret()}, "a", nil)
	w.must(err)
	w.store, err = kv.OpenMemory()
	w.must(err)
	defer w.store.Close()
	w.openLedger()
	defer w.Close()

	for i, c := range []struct {
		proxy, url string
		option     bool
		requests   int32
		want       string
	}{
		{"proxy.test", "http://outside.test/", false, 0, "the name of the receiver does not resolve"},
		{"proxy.test", "http://outside.test/", true, 1, "200"},
		{"proxy.test", "http://outside.test/redirect", true, 1, "the address is blocked"},
		{"proxy.test", "https://outside.test/", true, 1, "the HTTP proxy responded with 407 Proxy Authentication Required"},
		{"denied.test", "http://outside.test/", true, 0, "cannot connect to the HTTP proxy: the address is blocked"},
		{"typo.test", "http://outside.test/", true, 0, "the name of the proxy does not resolve"},
	} {
		n := New(Config{
			Ledger: w, Keys: w.keys, Log: slog.New(slog.DiscardHandler), Host: "https://registry.test", HasUser: func(string) bool { return true },
			Own: func() string { return "" }, Dialer: dialer, Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: c.proxy}),
		})
		name := fmt.Sprint("w", i)
		row, err := n.Prepare(t.Context(), &adminv1.CreateWebhookRequest{
			Name: name, Repositories: "**", Format: "slack",
			Target: &adminv1.WebhookTarget{Url: c.url}, Options: &adminv1.WebhookOptions{HttpProxy: c.option},
		})
		w.must(err)
		w.do(`create_webhook {webhook {%s}}`, prototext.Format(row))
		res, err := n.Test(t.Context(), w.row(name))
		n.proxied.CloseIdleConnections()
		got := fmt.Sprint(res, err)
		if requests := proxied.Swap(0); requests != c.requests || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s after %d requests to the proxy", c, got, requests)
		}
	}
}
