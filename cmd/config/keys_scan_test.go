package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestScannersAreReadWithTheirDefaultsAndWithoutShowingSecrets(t *testing.T) {
	c := mustParse(t, `version: 0.1
scan:
  scanners:
    - {name: a, url: "https://a.test", headers: {Authorization: Bearer CANARY}, repositories: ["prod/**"]}
    - {name: t, trivy: trivy, env: {TRIVY_USERNAME: u}, concurrency: 1, memory: 1KiB}
    - {name: c, command: [/bin/scan, "a, b"], timeout: 1h}
`, "REGISTRY_SCAN_SCANNERS_1_ENV_TRIVY_PASSWORD=CANARY")
	const want = "[{a https://a.test  map[Authorization:[Bearer CANARY]]  [] map[] [prod/**] 2 15m0s 45s 72h0m0s 0} " +
		"{t   map[] trivy [] map[TRIVY_PASSWORD:CANARY TRIVY_USERNAME:u] [] 1 15m0s 45s 72h0m0s 1024} " +
		"{c   map[]  [/bin/scan a, b] map[] [] 2 1h0m0s 45s 72h0m0s 0}]"
	if got := fmt.Sprint(c.Scan.Scanners); got != want {
		t.Errorf("got %s", got)
	}
	if printed, err := c.YAML(); err != nil || strings.Contains(fmt.Sprint(string(printed), c.Shared()), "CANARY") {
		t.Errorf("%s\n%v, %v", printed, c.Shared(), err)
	}
}

func TestInvalidScannerIsRejected(t *testing.T) {
	for section, wantText := range map[string]string{
		"scanners: [{trivy: t}]":                                        "needs a name",
		"scanners: [{name: ../a, trivy: t}]":                            "needs a name",
		"scanners: [{name: a}]":                                         "exactly one of",
		"scanners: [{name: a, trivy: t, command: [c]}]":                 "exactly one of",
		"scanners: [{name: a, trivy: t, url: 'http://a'}]":              "exactly one of",
		"scanners: [{name: a, command: scan --all}]":                    "not run through a shell",
		"scanners: [{name: a, trivy: bin/trivy}]":                       "absolute path",
		"scanners: [{name: a, url: 'http://u:CANARY@a'}]":               "Authorization",
		"scanners: [{name: a, url: a.test}]":                            "begins with https",
		"scanners: [{name: a, url: 'http://a', env: {A: b}}]":           "do not apply",
		"scanners: [{name: a, trivy: t, env: A=CANARY}]":                "one `NAME: value` on each line",
		"scanners: [{name: a, trivy: t, env: {A=CANARY: b}}]":           "letters, digits and underscores",
		"scanners: [{name: a, trivy: t}, {name: a, trivy: t}]":          "already used by another scanner",
		"scanners: [{name: a, trivy: t, repositories: ['*/app']}]":      "a repository or a pattern",
		"scanners: [" + strings.Repeat("{name: a, trivy: t},", 9) + "]": "exceeds the limit of 8 scanners",
		"registry: https://r.test/v2":                                   "without a path",
	} {
		_, err := Parse("p.yml", []byte("version: 0.1\nscan: {"+section+"}"), testHost())
		if !strings.Contains(fmt.Sprint(err), wantText) || strings.Contains(err.Error(), "CANARY") {
			t.Errorf("%s: %v", section, err)
		}
	}
}
