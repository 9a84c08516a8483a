package admin

import (
	"context"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestListFreezesIsFilteredByPermission(t *testing.T) {
	f := newAccessFixture(t)
	for _, pattern := range []string{"**", "hidden/**", "pay/api"} {
		f.want("root", "SetFreeze", "{'repositories':'"+pattern+"','reason':'r','ttl':'60s'}")
	}
	for _, who := range []string{"dev", "token"} {
		f.want(who, "ListFreezes", "", "'repositories':'**'", "pay/api", "!hidden")
	}
	f.want("lead", "SetFreeze", "{'repositories':'pay/**','reason':'r','ttl':'60s'}", "pay/api", "!hidden")
	f.want("lead", "SetFreeze", "{'repositories':'pay/**','ttl':'0s'}", "invalid_argument")
	f.want("lead", "SetFreeze", `{'repositories':'pay/**','reason':'a\nb','ttl':'60s'}`, "invalid_argument")
	f.want("root", "CreateToken", "")
	f.want("root", "RevokeSecret", "{'subject':'user:root','id':'$token'}")
}

func TestOneOffRuleDeletesOnlyItsTagsAndKeepsRetentionPaused(t *testing.T) {
	f := newTrashFixture(t)
	f.push("dev-old", "dev-safe", "other")
	f.advanceDays(8)
	f.push("dev-new")
	f.setRules("* 'deleteAfter':0")
	f.want("root", "ApplyPolicy", "{'sections':['protect'],'policy':{'protections':[{'name':'p','repositories':['**'],'tags':['dev-safe'],'delete':['nobody']}]}}")
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 9, NodeId: "n"}}})
	plan := f.plan() // the plan lists more than the rule selects
	plan.Plan.Once = &metav1.RetentionRule{Name: "once", Repositories: []string{"**"}, Tags: []string{"dev-*"}, DeleteAfter: new(int64(604800e9))}
	f.apply(plan)
	f.wantState("dev-new dev-safe other 3")
	f.want("root", "PlanRetention", "", "retention is paused")
}

// TestConcurrentMeasurementsAreLimitedPerUser runs each step while the earlier measurements are paused.
func TestConcurrentMeasurementsAreLimitedPerUser(t *testing.T) {
	f := newAccessFixture(t)
	steps := []func(){
		func() {
			f.want("dev", "MeasureSpace", "", "unavailable", "for you")
			f.want("lead", "MeasureSpace", "", "total")
		},
		func() {
			f.want("root", "MeasureSpace", "", "unavailable", "other users")
			f.want("socket", "MeasureSpace", "", "total")
		},
	}
	throttle := func() error {
		if len(steps) > 0 {
			step := steps[0]
			steps = steps[1:]
			step()
		}
		return nil
	}
	f.serve(func(c *Config) { c.Lifecycle.Rest = func(context.Context) func() error { return throttle } })
	for range 2 {
		f.want("dev", "MeasureSpace", "", "total")
	}
	if len(steps) > 0 {
		t.Error("no measurement has rested")
	}
}

func TestLargePromotionIsAuthorizedBeforeItStarts(t *testing.T) {
	f := newAccessFixture(t)
	var platforms, indexes []meta.Digest
	for i := range 200 {
		platforms = append(platforms, f.put(t, "pay/api", fmt.Sprint("p", i), nil, ""))
	}
	for i := range maxPreviewSteps + 1 {
		indexes = append(indexes, f.put(t, "pay/api", fmt.Sprint("i", i), platforms[i:], ""))
		indexes = append(indexes, f.put(t, "pay/api", fmt.Sprint("j", i), platforms[:199-i], ""))
	}
	f.put(t, "pay/api", "large", indexes, "", "large")
	const call = "{'from':'pay/api','reference':'large','repository':'pay/new',"
	f.want("robot", "Promote", call+"'tag':'v1','preview':true}", "permission_denied")
	f.want("robot", "Promote", call+"'tag':'v1'}", "permission_denied")
	f.want("root", "ListRepositories", "", "!pay/new")
	f.want("robot", "Promote", call+"'tag':'dev-1'}")
}

const previewOfV1 = "{'from':'pay/api','reference':'v1','repository':'pay/new','tag':'v1','preview':true}"

func TestReadOnlyNodeRejectsAPromotionPreview(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.ReadOnly = meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE, "read-only") })
	f.want("root", "Promote", previewOfV1, "permission_denied", "read-only")
}

func TestIdleNodePromotesAfterAFreezeExpires(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "SetFreeze", "{'repositories':'**','reason':'r','ttl':'0.000000001s'}")
	f.want("root", "Promote", previewOfV1)
}

func TestMistypedPatternsGetAHint(t *testing.T) {
	f := newAccessFixture(t)
	for _, method := range []string{"MeasureSpace", "SetFreeze", "PlanRetention"} {
		f.want("lead", method, "{'repositories':'pay'}", "permission_denied", "'pay/**'")
		f.want("lead", method, "{'repositories':'hidden'}", "permission_denied", "!hidden/**")
	}
	for pattern, want := range map[string]string{"pya/**": "", "pay/ap": "", "pay/*/x": "", "pay/api": "!", "**": "!"} {
		f.want("root", "SetFreeze", "{'repositories':'"+pattern+"','reason':'r','ttl':'60s'}", want+"matches no repository")
	}
}

func TestPromotionRejectsAHostnameAsProject(t *testing.T) {
	f := newAccessFixture(t)
	to := func(name string) string {
		return "{'from':'pay/api','reference':'v1','tag':'v1','repository':'" + name + "'}"
	}
	f.want("root", "Promote", to("registry.example.com/prod/app"), "invalid_argument", "without a host")
	f.want("root", "Promote", to("localhost/app"), "invalid_argument")
	f.want("root", "Promote", to("node.js"))
	f.want("root", "Promote", to("new/node.js"))
	f.put(t, "docker.io/nginx", "n", nil, "", "v1")
	f.want("root", "Promote", to("docker.io/app"))
}

func TestMeasureSpaceExplainsTheDefaultProject(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "MeasureSpace", "{'repositories':'library'}", "not_found", "without a slash")
	f.want("root", "MeasureSpace", "{'repositories':'library/**'}", "without a slash")
	f.want("root", "MeasureSpace", "{'repositories':'pay/**'}", "!without a slash")
}
