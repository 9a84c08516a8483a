package admin

import (
	"testing"
	"time"
)

func TestReleasedObjectsStayAndAreNotPruned(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", accessObjects...))
	f.want("root", "ApplyObjects", objectsOf("'source':'other',", projectObject("kept")))
	f.want("lead", "ApplyObjects", "{'release':true,'dryRun':true}", "permission_denied")
	f.want("root", "ApplyObjects", objectsOf("'release':true,", projectObject("web")), "invalid_argument")
	f.want("root", "ApplyObjects", "{'release':true}", "OBJECT_ACTION_RELEASE")
	f.want("root", "ListObjects", "", "!'source':'default'", "'source':'other'")
	f.want("root", "ApplyObjects", objectsOf(pruning, projectObject("new")), "!OBJECT_ACTION_DELETE")
	f.wantAccess("user:dev", "administer", "web/app", allowed)
}

func TestOnlyManagedExemptionsAreListedAndPruned(t *testing.T) {
	f := newAccessFixture(t)
	terms := "'id':'CVE-1','reason':'unused','until':'" + time.Now().AddDate(0, 1, 0).UTC().Format(time.RFC3339) + "'"
	exemption := func(name string) string { return "{'name':'" + name + "','exemption':{" + terms + "}}" }
	byHand := func(name, pattern string) {
		f.want("root", "SetExemption", "{'exemption':{'name':'"+name+"','repositories':'"+pattern+"',"+terms+"}}")
	}
	byHand("manual", "pay/**")
	f.wantProblems("lead", objectsOf("", exemption("all")), "0 DENIED")
	f.wantProblems("root", objectsOf("", exemption("pay/manual")), "0 NOT_MANAGED")
	f.want("root", "ApplyObjects", objectsOf("", exemption("all"), exemption("pay/xz")))
	f.want("root", "ApplyObjects", objectsOf(pruning, exemption("all"), exemption("pay/xz")), noChanges)
	f.want("root", "ApplyObjects", objectsOf(pruning, projectObject("web")), "OBJECT_ACTION_DELETE", "pay/xz", "!manual")
	byHand("all", "**")
	byHand("xz", "pay/**")
	f.want("root", "ListObjects", "", "!CVE-1")
}
