package admin

import (
	"context"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestFreezesAreShownToThoseWhomTheyConcern(t *testing.T) {
	o := newAccessFixture(t)
	for _, pattern := range []string{"**", "hidden/**", "pay/api"} {
		o.want("root", "SetFreeze", "{'repositories':'"+pattern+"','reason':'r','ttl':'60s'}")
	}
	for _, who := range []string{"dev", "token"} {
		o.want(who, "ListFreezes", "", "'repositories':'**'", "pay/api", "!hidden")
	}
	o.want("lead", "SetFreeze", "{'repositories':'pay/**','reason':'r','ttl':'60s'}", "pay/api", "!hidden")
	o.want("lead", "SetFreeze", "{'repositories':'pay/**','ttl':'0s'}", "invalid_argument")
	o.want("lead", "SetFreeze", `{'repositories':'pay/**','reason':'a\nb','ttl':'60s'}`, "invalid_argument")
	o.want("root", "CreateToken", "")
	o.want("root", "RevokeSecret", "{'subject':'user:root','id':'$token'}")
}

func TestARunByOneRuleTakesOnlyItsTagsAndApprovesNothing(t *testing.T) {
	a := newTrashFixture(t)
	a.push("dev-old", "dev-safe", "other")
	a.days(8)
	a.push("dev-new")
	a.rules("* 'deleteAfter':0")
	a.want("root", "ApplyPolicy", "{'sections':['protect'],'policy':{'protections':[{'name':'p','repositories':['**'],'tags':['dev-safe'],'delete':['nobody']}]}}")
	a.do(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 9, NodeId: "n"}}})
	plan := a.plan() // the plan lists more than the rule selects
	plan.Plan.Once = &metav1.RetentionRule{Name: "once", Repositories: []string{"**"}, Tags: []string{"dev-*"}, DeleteAfter: new(int64(604800e9))}
	a.apply(plan)
	a.is("dev-new dev-safe other 3")
	a.want("root", "PlanRetention", "", "retention is paused")
}

// Each step runs while the earlier measurements are paused.
func TestNoLoginKeepsOthersFromMeasuring(t *testing.T) {
	o := newAccessFixture(t)
	steps := []func(){
		func() {
			o.want("dev", "MeasureSpace", "", "unavailable", "for you")
			o.want("lead", "MeasureSpace", "", "total")
		},
		func() {
			o.want("root", "MeasureSpace", "", "unavailable", "other users")
			o.want("socket", "MeasureSpace", "", "total")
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
	o.serve(func(c *Config) { c.Lifecycle.Rest = func(context.Context) func() error { return throttle } })
	for range 2 {
		o.want("dev", "MeasureSpace", "", "total")
	}
	if len(steps) > 0 {
		t.Error("no measurement has rested")
	}
}

func TestALargePromotionIsRefusedItsTagAtTheStart(t *testing.T) {
	o := newAccessFixture(t)
	var platforms, indexes []meta.Digest
	for i := range 200 {
		platforms = append(platforms, o.put(t, "pay/api", fmt.Sprint("p", i), nil, ""))
	}
	for i := range maxPreviewSteps + 1 {
		indexes = append(indexes, o.put(t, "pay/api", fmt.Sprint("i", i), platforms[i:], ""))
		indexes = append(indexes, o.put(t, "pay/api", fmt.Sprint("j", i), platforms[:199-i], ""))
	}
	o.put(t, "pay/api", "large", indexes, "", "large")
	const call = "{'from':'pay/api','reference':'large','repository':'pay/new',"
	o.want("robot", "Promote", call+"'tag':'v1','preview':true}", "permission_denied")
	o.want("robot", "Promote", call+"'tag':'v1'}", "permission_denied")
	o.want("root", "ListRepositories", "", "!pay/new")
	o.want("robot", "Promote", call+"'tag':'dev-1'}")
}

const previewOfV1 = "{'from':'pay/api','reference':'v1','repository':'pay/new','tag':'v1','preview':true}"

func TestAReadOnlyNodeRefusesThePreviewOfAPromotion(t *testing.T) {
	o := newAccessFixture(t)
	o.serve(func(c *Config) { c.ReadOnly = meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE, "read-only") })
	o.want("root", "Promote", previewOfV1, "permission_denied", "read-only")
}

func TestAnIdleNodePromotesOnceAFreezeIsOver(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "SetFreeze", "{'repositories':'**','reason':'r','ttl':'0.000000001s'}")
	o.want("root", "Promote", previewOfV1)
}

func TestMistypedPatternsGetAHint(t *testing.T) {
	o := newAccessFixture(t)
	for _, method := range []string{"MeasureSpace", "SetFreeze", "PlanRetention"} {
		o.want("lead", method, "{'repositories':'pay'}", "permission_denied", "'pay/**'")
		o.want("lead", method, "{'repositories':'hidden'}", "permission_denied", "!hidden/**")
	}
	for pattern, want := range map[string]string{"pya/**": "", "pay/ap": "", "pay/*/x": "", "pay/api": "!", "**": "!"} {
		o.want("root", "SetFreeze", "{'repositories':'"+pattern+"','reason':'r','ttl':'60s'}", want+"matches no repository")
	}
}

func TestAPromotionMakesNoProjectOfAHost(t *testing.T) {
	o := newAccessFixture(t)
	to := func(name string) string {
		return "{'from':'pay/api','reference':'v1','tag':'v1','repository':'" + name + "'}"
	}
	o.want("root", "Promote", to("registry.example.com/prod/app"), "invalid_argument", "without a host")
	o.want("root", "Promote", to("localhost/app"), "invalid_argument")
	o.want("root", "Promote", to("node.js"))
	o.want("root", "Promote", to("new/node.js"))
	o.put(t, "docker.io/nginx", "n", nil, "", "v1")
	o.want("root", "Promote", to("docker.io/app"))
}

func TestNoPatternIsPassedOffAsTheProjectLibrary(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "MeasureSpace", "{'repositories':'library'}", "not_found", "without a slash")
	o.want("root", "MeasureSpace", "{'repositories':'library/**'}", "without a slash")
	o.want("root", "MeasureSpace", "{'repositories':'pay/**'}", "!without a slash")
}
