package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestPreheatRulesAreParsed(t *testing.T) {
	c := mustParse(t, "version: 0.1\nagents:\n  rules:\n    - {repositories: shop/**, tags: [v*, latest], hosts: 'gpu,zone=a|b'}\n    - {repositories: [app], tags: '*'}\n")
	if got := fmt.Sprint(c.Agents.Rules); got != "[{[shop/**] [v* latest] gpu,zone=a|b} {[app] [*] }]" {
		t.Errorf("got %s", got)
	}
}

func TestInvalidPreheatRulesAreRejected(t *testing.T) {
	for rule, want := range map[string]string{
		"repositories: app":                          "needs repositories and tags",
		"repositories: App, tags: v1":                "expected a repository or a pattern",
		"repositories: app, tags: 'v1:2'":            "expected a tag or a pattern",
		"repositories: app, tags: v1, hosts: gpu-*":  "expected a host selector",
		"repositories: app, tags: v1, host: zone=eu": "agents.rules.0.host",
	} {
		if got := problems(t, "version: 0.1\nagents: {rules: [{"+rule+"}]}\n"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, expected %q", rule, got, want)
		}
	}
}
