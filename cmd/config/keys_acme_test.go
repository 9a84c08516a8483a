package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestACMEIsEnabledAsInDistribution(t *testing.T) {
	const file = "version: 0.1\nhttp: {host: 'https://R.test:443', tls: {letsencrypt: {cachefile: /x, directoryurl: 'https://ca.test'}}}\n"
	const v = "REGISTRY_HTTP_TLS_LETSENCRYPT_"
	for variable, want := range map[string]string{
		"":                                    "acme [r.test]",
		v + "HOSTS=[b.test., A.test, b.test]": "acme [a.test b.test]",
		v + "ENABLED=false":                   "none []",
		v + "CACHEFILE=":                      "none []",
		"REGISTRY_HTTP_TLS=none":              "none []",
	} {
		if c := mustParse(t, file, variable).HTTP.TLS; fmt.Sprint(c.Mode, " ", c.ACME.Hosts) != want {
			t.Errorf("%s: got %+v, want %s", variable, c, want)
		}
	}
	for variable, want := range map[string]string{
		"REGISTRY_HTTP_HOST=":                 "got 0 names",
		"REGISTRY_HTTP_TLS_CERTIFICATE=a.pem": "remove one",
		v + "HOSTS_0=*.test":                  "expected a DNS name",
		v + "HOSTS_0=a.test:443":              "expected a DNS name",
		v + "HOSTS_0=192.0.2.1":               "expected a DNS name",
		v + "EMAIL=ops":                       "one address",
		v + "DIRECTORYURL=http://ca.test":     "https://",
		v + "EAB_KEYID=1":                     "requires both keyid and hmackey",
		v + "EAB={keyid: a, hmackey: hush!}":  "not base64url",
	} {
		if got := problems(t, file, variable); !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: got %q, want %q", variable, got, want)
		}
	}
}
