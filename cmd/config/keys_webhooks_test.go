package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestNotificationsAreReadAsDistributionWritesThem(t *testing.T) {
	c := mustParse(t, `version: 0.1
notifications:
  events: {includereferences: true}
  endpoints:
    - name: a
      disabled: false
      url: https://a.test/CANARY
      headers: {X-Own: [CANARY]}
      timeout: 500ms
      threshold: 5
      backoff: 2s
      ignoredmediatypes: [x]
      ignore: {mediatypes: [y], actions: [pull]}
    - {name: off, disabled: true, url: none, timeout: soon}
`, "REGISTRY_NOTIFICATIONS_ENDPOINTS_2_URL=http://b.test", "REGISTRY_NOTIFICATIONS_ENDPOINTS_2_HEADERS_AUTHORIZATION=[Bearer CANARY]")
	const want = "[{a https://a.test/CANARY map[X-Own:[CANARY]] 500ms 2s 5 [pull] [y x] true false} {endpoint-2 http://b.test map[authorization:[Bearer CANARY]] 1s 1s 10 [] [] true false}]"
	if got := fmt.Sprint(c.Notifications.Endpoints); got != want {
		t.Errorf("got %s", got)
	}
	if printed, err := c.YAML(); err != nil || strings.Contains(fmt.Sprint(string(printed), c.Shared()), "CANARY") {
		t.Errorf("%s\n%v, %v", printed, c.Shared(), err)
	}
	for entry, wantText := range map[string]string{
		"{url: a.test/CANARY}": "begins with https", "{url: 'http://a', headers: CANARY}": "header names and values",
		"{ulr: 'http://a/CANARY'}": "unknown key", "'http://a/CANARY'": "expected a section",
	} {
		_, err := Parse("p.yml", []byte("version: 0.1\nnotifications: {endpoints: ["+entry+"]}"), testHost())
		if !strings.Contains(fmt.Sprint(err), wantText) || strings.Contains(err.Error(), "CANARY") {
			t.Errorf("%s: %v", entry, err)
		}
	}
}

func TestEndpointWithoutContentTypeCausesANotice(t *testing.T) {
	c := mustParse(t, `version: 0.1
notifications:
  endpoints:
    - {name: silent, url: "http://a.test"}
    - {name: decided, url: "http://a.test", headers: {content-type: [application/json]}}
    - {name: off, url: "http://a.test", disabled: true}
`)
	if got := strings.Join(c.Notices, "\n"); len(c.Notices) != 1 || !strings.Contains(got, "endpoints.0") || !strings.Contains(got, "events.v1+json") {
		t.Errorf("got %s", got)
	}
}
