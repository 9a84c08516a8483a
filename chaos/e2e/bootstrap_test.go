package e2e

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestTheFirstAdminIsAppliedOnlyWhenTheClusterIsCreated(t *testing.T) {
	t.Parallel()
	options := harness.Options{NoBalancer: true, Env: []string{"REGISTRY_BOOTSTRAP_ADMINS=ann", "REGISTRY_BOOTSTRAP_KEEPINITIAL=false"}}
	d := harness.NewAuthCluster(t, harness.NewBucket(t), options, "ann", "bob")
	expectRules := func(want, unwanted string) {
		t.Helper()
		for _, n := range d.Nodes {
			if rules := n.MustCLI("access", "show"); !strings.Contains(rules, want) || strings.Contains(rules, unwanted) {
				t.Errorf("%s: want rules with %q and without %q, got\n%s", n.Name, want, unwanted, rules)
			}
		}
	}
	expectRules("user:ann", "initial")
	d.MustApplyRules(`rules: [{name: operators, who: [user:bob], role: admin, repositories: ["**"]}]` + "\n")
	d.RestartLeader()
	expectRules("user:bob", "user:ann")
}
