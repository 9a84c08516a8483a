package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestNodesCompareAllSettingsThatAreNeitherLocalNorSecret(t *testing.T) {
	const file = "version: 0.1\nauth: local\nproxy: {remoteurl: 'https://hub.test', username: u, password: one}\n"
	base := mustParse(t, file)
	for change, want := range map[string]string{
		"ADMIN_ALLOW=10.0.0.0/8":        "nodes",
		"CONSOLE_ENABLED=true":          "nodes",
		"SCRUB_INTERVAL=100h":           "nodes",
		"AUTH_LOCAL_REQUIRETOTP=admins": "nodes and standbys",
		"PROJECTS_FORBIDPUBLIC=true":    "nodes and standbys",
		"PROXY_PASSWORD=two":            "",
		"LOG_LEVEL=debug":               "",
		"CLUSTER_NODE=other":            "",
		"CLUSTER_DATADIR=/other":        "",
		"HTTP_ADDR=127.0.0.1:5005":      "",
	} {
		other, got := mustParse(t, file, EnvPrefix+change), ""
		if !maps.Equal(base.Shared(), other.Shared()) {
			got = "nodes"
		}
		if fmt.Sprint(base.Security()) != fmt.Sprint(other.Security()) {
			got += " and standbys"
		}
		if got != want {
			t.Errorf("%s is compared by %q, want %q", change, got, want)
		}
	}
}

func TestLocalAndSecurityKeysNameSettings(t *testing.T) {
	keys := keysOf(&Config{}, Host{})
	for _, path := range slices.Concat(localKeys, securityKeys) {
		if !slices.ContainsFunc(keys, func(k key) bool { return strings.HasPrefix(k.path+".", path+".") }) {
			t.Errorf("%s is not a setting or section", path)
		}
	}
}

func TestKubernetesIssuerIsOnlyASettingOfItsSite(t *testing.T) {
	l := mustParse(t, "version: 0.1\nauth: {oidc: [{name: k, profile: kubernetes, audience: reg, issuer: 'https://one.test'}]}\n")
	var names []string
	for _, s := range l.Security() {
		if strings.Contains(s.GetValue(), "one.test") {
			names = append(names, s.GetName())
		}
	}
	if !slices.Equal(names, []string{"the issuer of auth.oidc.k (per site)"}) {
		t.Errorf("these settings have the URL: %q", names)
	}
}

func TestIssuerURLsDetectKubernetesAndShortenLongURLs(t *testing.T) {
	urlOf := func(end string) string {
		issuer := "https://oidc.eks.eu-west-1.amazonaws.com/id/" + strings.Repeat("a", 250) + end
		return mustParse(t, "version: 0.1\nauth: {oidc: [{name: k, audience: reg, issuer: '"+issuer+"'}]}\n").IssuerURLs()["k (per site)"]
	}
	if got := urlOf("1"); len(got) > 100 || got == urlOf("2") || got != urlOf("1/") {
		t.Errorf("got %q, %q for another URL, and %q with a slash", got, urlOf("2"), urlOf("1/"))
	}
}
