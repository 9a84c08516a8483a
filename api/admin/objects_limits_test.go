package admin

import (
	"strings"
	"testing"
)

// largeRules returns n access rules of about 11 KB each.
func largeRules(project string, n int) string {
	who := numbered(100, "user:#"+strings.Repeat("x", 100))
	return numbered(n, ruleObject(project+"/r#", strings.ReplaceAll(who, ",", "','"), project+"/**"))
}

// wideRule returns n robots, and a rule with 1,000 patterns for each.
func wideRule(project string, n int) string {
	return numbered(n, "{'name':'"+project+"-#','robot':{}}") + "," + wideGrant(project+"/wide", project, n)
}

func wideGrant(name, project string, n int) string {
	return "{'name':'" + name + "','accessRule':{'role':'viewer','who':[" + numbered(n, "'robot:"+project+"-#'") +
		"],'repositories':[" + numbered(1000, "'"+project+"/#'") + "]}}"
}

func TestAFullAccessPolicyStillRestricts(t *testing.T) {
	const rule = "{'name':'web/push','accessRule':{'who':['group:web'],'role':'developer','repositories':['web/**'],'tags':[#]}}"
	withTags := func(tags string) string { return strings.Replace(rule, "#", tags, 1) }
	group := func(user string) string { return "{'name':'web','group':{'members':['user:" + user + "']}}" }
	manyTags := numbered(500, "'#"+strings.Repeat("x", 100)+"'")
	protection := "{'name':'web/p','tagProtection':{'repositories':['web/**'],'move':['nobody'],'tags':[" + manyTags + "]}}"
	for name, c := range map[string]struct{ after, newcomers string }{
		"creations are skipped first": {withTags("'dev-*'") + "," + largeRules("hidden", 5), allowed},
		"no room for an update":       {withTags(manyTags), notAllowed},
		"no room for a protection":    {withTags("") + "," + protection, notAllowed},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			web := projectObject("web")
			f.want("root", "ApplyObjects", objectsOf("", web, withTags(""), group("dev")))
			f.want("root", "ApplyObjects", objectsOf("'source':'other',", largeRules("pay", 92)))
			f.want("root", "ApplyObjects", objectsOf(skipping, web, c.after, group("clerk"), memberObject("web/user:lead", "developer")), "'skippedCode'")
			f.wantAccess("user:dev", "pull", "web/app", notAllowed)
			f.wantAccess("user:clerk", "push", "web/app:prod", notAllowed)
			f.wantAccess("user:clerk", "push", "web/app:dev-1", c.newcomers)
			f.wantAccess("user:lead", "push", "web/app:dev-1", c.newcomers)
		})
	}
}

func TestAFullAccessPolicyLosesTheInitialRule(t *testing.T) {
	f := &accessFixture{fixture: newSnapshotFixture(t), t: t, placeholders: strings.NewReplacer()}
	f.serve(func(*Config) {})
	f.want("socket", "ApplyObjects", objectsOf("'source':'other',", largeRules("pay", 92)))
	removal := "{'name':'initial','initialRule':{'removed':true}}"
	f.want("socket", "ApplyObjects", objectsOf(skipping+"'force':true,", removal, largeRules("web", 5)), "'skippedCode'")
	f.wantAccess("user:dev", "pull", "web/app", notAllowed)
}

func TestTheLimitOfRobotPatternsBlocksNoRemoval(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", ruleObject("departed", "user:clerk", "hidden/**")))
	f.want("root", "ApplyObjects", objectsOf("'source':'other',", wideRule("pay", 499)))
	f.want("root", "ApplyObjects", objectsOf(skipping, wideRule("web", 501)), "invalid_argument", "!'skippedCode'")
	f.want("root", "ApplyObjects", objectsOf(skipping, wideRule("web", 2)), "'skippedCode'")
	f.wantAccess("user:clerk", "pull", "hidden/app", notAllowed)
}

func TestAProjectLeavesRoomInTheAccessPolicy(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", wideRule("pay", 100)))
	f.want("lead", "ApplyObjects", objectsOf("", wideGrant("pay/more", "pay", 30)), "invalid_argument", "their share", "for each robot")
	f.want("lead", "ApplyObjects", objectsOf("", largeRules("pay", 20)), "'changes'")
	f.want("lead", "ApplyObjects", objectsOf("", largeRules("pay", 30)), "invalid_argument", "their share")

	f.want("root", "ApplyObjects", objectsOf("'source':'pay/default',", largeRules("pay", 80)))
	f.want("lead", "ApplyObjects", objectsOf(pruning, largeRules("pay", 80)), noChanges)
	f.want("lead", "ApplyObjects", objectsOf(pruning, largeRules("pay", 79)), "OBJECT_ACTION_DELETE")
	f.want("root", "ApplyObjects", objectsOf("", projectObject("web"), memberObject("web/user:dev", "admin")))
	f.want("dev", "ApplyObjects", objectsOf("", largeRules("web", 1)), "'changes'")
}

func TestTheOperatorsReserveBlocksNoRemoval(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "ApplyObjects", objectsOf("", ruleObject("web/departed", "user:clerk", "web/**")))
	f.want("root", "ApplyObjects", objectsOf("", largeRules("pay", 50)))
	f.want("dev", "ApplyObjects", objectsOf(skipping, largeRules("web", 1)), "'skippedCode'", "OBJECT_ACTION_DELETE")
}
