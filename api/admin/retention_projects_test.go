package admin

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func deleteAllRule(name, pattern string) string {
	return "{'name':'" + name + "','repositories':['" + pattern + "'],'tags':['*'],'deleteAfter':0}"
}

func setProjectRules(project string, revision int, rules ...string) string {
	return fmt.Sprintf("{'project':'%s','revision':%d,'policy':{'rules':[%s]}}", project, revision, strings.Join(rules, ","))
}

func TestOnlyRelevantChangesConflictWithAProjectsRevision(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "SetRetention", setProjectRules("", 0, deleteAllRule("dev", "hidden/**"), deleteAllRule("dev", "pay/a")))
	f.want("lead", "GetRetention", "{'project':'pay'}", "'revision':'1'", "pay/a", "!hidden")
	f.want("root", "SetRetention", setProjectRules("hidden", 1, deleteAllRule("dev", "hidden/x")), "'revision':'2'")
	f.want("lead", "GetRetention", "{'project':'pay'}", "'revision':'1'")
	f.want("lead", "SetRetention", setProjectRules("pay", 1, deleteAllRule("dev", "pay/a"), deleteAllRule("own", "pay/**")), "'revision':'3'")
	f.want("lead", "SetRetention", setProjectRules("pay", 1), "aborted")
	f.want("lead", "SetRetention", setProjectRules("", 1), "aborted")
	f.want("lead", "SetRetention", setProjectRules("pay", 4), "aborted")
	f.want("root", "SetRetention", setProjectRules("", 2), "aborted")

	// The registry-wide file owns the rules that it created, even after a project has repeated them.
	f.want("root", "GetRetention", "", "'selfServiceRules':['pay/own']")
	f.want("root", "SetRetention", setProjectRules("", 3))
	f.want("root", "GetRetention", "", "'own'", "!'dev'")
	f.want("lead", "SetRetention", setProjectRules("pay", 3), "aborted")
}

func TestRetentionOfAnotherProjectIsDenied(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "SetRetention", "{'project':'hidden','policy':{'schedule':'@weekly'}}")
	f.want("lead", "GetRetention", "{'project':'hidden'}", "permission_denied")
	f.want("lead", "GetRetention", "", "!@weekly")
	f.want("lead", "SetRetention", setProjectRules("hidden", 0), "permission_denied")
	f.want("lead", "PlanRetention", "{'repositories':'pay/**','project':'hidden','policy':{}}", "permission_denied")
	f.want("lead", "SetRetention", setProjectRules("pay", 0, deleteAllRule("r", "hidden/**")), "invalid_argument")
	f.want("root", "SetRetention", setProjectRules("pay/**", 0), "invalid_argument")
	var many []string
	for i := range 2000 {
		many = append(many, deleteAllRule(fmt.Sprint("rule-", i), "pay/**"))
	}
	f.want("lead", "SetRetention", setProjectRules("pay", 0, many...), "invalid_argument", "at most 32768")
}

func TestARunStopsOnlyForChangesInItsProject(t *testing.T) {
	f := newTrashFixture(t)
	run := f.mustPropose(&metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: "pay/**"}}})
	for _, c := range []struct {
		project string
		want    metav1.Kind
	}{{"hidden", metav1.Kind_KIND_UNSPECIFIED}, {"pay", metav1.Kind_KIND_CONFLICT}} {
		f.want("root", "SetRetention", setProjectRules(c.project, 0, deleteAllRule("r", c.project+"/**")))
		_, err := f.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: &metav1.ExpireTags{Run: run, Repository: "pay/app"}}})
		if meta.KindOf(err) != c.want {
			t.Errorf("after a change in %s: got %v, expected %v", c.project, err, c.want)
		}
	}
}

func TestRetentionOfAProjectNeedsAFinalizedUpgrade(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	for method, request := range map[string]string{"GetRetention": "", "SetRetention": ",'policy':{}", "PlanRetention": ",'policy':{}"} {
		f.want("socket", method, "{'project':'pay'"+request+"}", "failed_precondition", "command version 10")
	}
}

func TestDeletingAProjectDeletesItsRetentionAndReplication(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "CreateProject", "{'project':'gone'}")
	f.want("root", "SetRetention", setProjectRules("", 0, deleteAllRule("file", "gone/**"), deleteAllRule("stays", "pay/**")))
	f.want("root", "SetRetention", "{'project':'gone','revision':1,'policy':{'schedule':'@daily','rules':["+
		deleteAllRule("file", "gone/**")+","+deleteAllRule("own", "gone/**")+"]}}")
	for _, text := range []string{
		`begin_run {repositories: "gone/**"}`, `put_remote {remote {name: "gone/far"}}`, `create_webhook {webhook {name: "gone/ci" repositories: "gone/**"}}`,
		`create_mirror {name: "gone/dr" rule {repositories: "gone/**" remote: "gone/far" remote_repositories: "gone/**"}}`,
	} {
		c := &metav1.Command{}
		f.must(prototext.Unmarshal([]byte(text), c))
		f.mustPropose(c)
	}
	f.want("root", "DeleteProject", "{'project':'gone'}")
	f.want("root", "GetRetention", "", "stays", "!gone")
	f.want("root", "GetRetention", "{'project':'gone'}", "!@daily")
	f.must(f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		hooks, _ := v.Webhooks().In("gone")
		mirrors, _ := v.Mirrors().In("gone")
		remote, _ := v.Remote("gone/far")
		if len(hooks)+len(mirrors) > 0 || remote != nil {
			t.Errorf("left: %v %v %v", hooks, mirrors, remote)
		}
		return nil
	}))
}

func TestDeletingAProjectKeepsTheSettingsOfTheRepositoryWithItsName(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "CreateProject", "{'project':'nginx'}")
	file := "{'name':'file','repositories':['nginx'],'tags':['*'],'keepAlways':true}"
	f.want("root", "SetRetention", setProjectRules("", 0, file))
	f.want("root", "SetRetention", "{'project':'nginx','revision':1,'policy':{'schedule':'@daily','rules':["+file+
		",{'name':'own','repositories':['nginx/**','nginx'],'tags':['*'],'keepAlways':true}]}}")
	for _, text := range []string{
		`put_remote {remote {name: "far"}}`, `put_remote {remote {name: "nginx/far"}}`, `create_webhook {webhook {name: "nginx/ci" repositories: "nginx"}}`,
		`create_mirror {name: "nginx/stays" rule {repositories: "nginx" remote: "far" remote_repositories: "nginx"}}`,
		`create_mirror {name: "nginx/dr" rule {repositories: "nginx" remote: "nginx/far" remote_repositories: "nginx"}}`,
	} {
		c := &metav1.Command{}
		f.must(prototext.Unmarshal([]byte(text), c))
		f.mustPropose(c)
	}
	f.want("root", "DeleteProject", "{'project':'nginx'}")
	f.want("root", "GetRetention", "", "'file'", "'own'", "!nginx/**")
	f.want("root", "GetRetention", "{'project':'nginx'}", "!@daily")
	f.must(f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		hooks, _ := v.Webhooks().In("nginx")
		mirrors, _ := v.Mirrors().In("nginx")
		remote, _ := v.Remote("nginx/far")
		if len(hooks) != 1 || len(mirrors) != 1 || mirrors[0].GetName() != "nginx/stays" || remote != nil {
			t.Errorf("left: %v %v %v", hooks, mirrors, remote)
		}
		return nil
	}))
}

func TestALaterProjectInheritsNoDeleteRuleOfSeveralProjects(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "CreateProject", "{'project':'gone'}")
	f.want("root", "SetRetention", setProjectRules("", 0, deleteAllRule("dev", "gone/**','pay/**"), deleteAllRule("wide", "gone/**','pay/**','hidden/**"),
		"{'name':'audit','repositories':['gone/kept','pay/kept'],'tags':['*'],'keepAlways':true}"))
	f.want("lead", "SetRetention", setProjectRules("pay", 1, deleteAllRule("dev", "pay/a")), "'revision':'2'")
	f.want("root", "DeleteProject", "{'project':'gone'}")
	f.want("root", "GetRetention", "", "!gone/**", "'dev'", "'dev-2'", "'wide'", "gone/kept")
	f.want("lead", "SetRetention", setProjectRules("pay", 2), "aborted")
}
