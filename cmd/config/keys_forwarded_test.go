package config

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// A shorter idle timeout would disconnect clients that the load balancer keeps, and a longer one has no effect.
func TestIdleTimeoutMatchesShippedBalancers(t *testing.T) {
	c := mustParse(t, "").Config
	timeout := regexp.MustCompile(`(?m)^\s*(?:timeout (?:client|server)|(?:idle|proxy|client_body|send|proxy_read|proxy_send)_timeout:?) (\w+)`)
	for file, want := range map[string]int{"haproxy.cfg": 2, "nginx-stream.conf": 1, "nginx-http.conf": 4, "envoy.yaml": 1} {
		shipped, err := os.ReadFile("../../deploy/" + file)
		timeouts := timeout.FindAllSubmatch(shipped, -1)
		if err != nil || len(timeouts) != want {
			t.Fatalf("%s: %d timeouts, %v", file, len(timeouts), err)
		}
		for _, found := range timeouts {
			if d, err := time.ParseDuration(string(found[1])); err != nil || d != c.HTTP.IdleBody {
				t.Errorf("%s: %s is not http.idlebody, %v", file, found[0], c.HTTP.IdleBody)
			}
		}
	}
}

func TestOverlappingTrustedProxiesCauseANotice(t *testing.T) {
	for proxy, want := range map[string]bool{"192.0.2.10": true, "192.0.2.0/24": true, "192.0.2.20": false} {
		notices := mustParse(t, "version: 0.1\nhttp: {proxyprotocol: {trusted: [192.0.2.8/30]}, forwarded: {trusted: ["+proxy+"]}}\n").Notices
		if strings.Contains(strings.Join(notices, "\n"), "overlaps 192.0.2.8/30") != want {
			t.Errorf("%s: %q", proxy, notices)
		}
	}
}
