package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDistributionProxyCoversAllRepositories(t *testing.T) {
	c := mustParse(t, "version: 0.1\nproxy: {remoteurl: 'https://hub.example', username: ada, ttl: 0, cachewritetimeout: 5m}\n", "REGISTRY_PROXY_PASSWORD=HUSH")
	p := c.ForProxy()
	if p.GetRepositories() != "**" || !slices.Equal(p.GetAllow(), []string{"**"}) || p.GetKeep() != 0 || p.GetFresh() != 0 || c.Proxy.Password != "HUSH" {
		t.Errorf("got %v", p)
	}
	if notices := fmt.Sprint(c.Notices); !strings.Contains(notices, "proxy.allow") || !strings.Contains(notices, "proxy.cachewritetimeout") {
		t.Errorf("notices: %s", notices)
	}
	if p := mustParse(t, "", "REGISTRY_PROXY_REMOTEURL=https://hub.example").ForProxy(); time.Duration(p.GetKeep()) != 168*time.Hour {
		t.Errorf("by default: %v", p)
	}
	if p := mustParse(t, "version: 0.1\nproxy: {username: ada, ttl: 1h}\n").ForProxy(); p != nil {
		t.Errorf("without an upstream: %v", p)
	}
}

func TestInvalidProxyIsRejectedWithoutLeakingSecrets(t *testing.T) {
	for section, want := range map[string]string{
		"remoteurl: 'https://ada:HUSH@hub.example'":                "proxy.remoteurl",
		"remoteurl: 'https://hub.example', password: HUSH":         "both username and password",
		"remoteurl: 'https://hub.example', repositories: hub":      "such as hub/**",
		"remoteurl: 'https://hub.example', allow: ['*/a']":         "allow",
		"remoteurl: 'https://hub.example', namespaces: ['a.io/b']": "such as docker.io",
		"remoteurl: 'https://hub.example', fresh: 1h, stale: 1m":   "at least the tag TTL",
	} {
		if got := problems(t, "version: 0.1\nproxy: {"+section+"}\n"); !strings.Contains(got, want) || strings.Contains(got, "HUSH") {
			t.Errorf("%s: got %q, want %q", section, got, want)
		}
	}
}
