package admin

import (
	"fmt"
	"slices"
	"testing"
)

const skipping = "'skipConflicts':true,'prune':true,"

func TestAChangeByHandDoesNotBlockOtherChanges(t *testing.T) {
	type call struct{ method, body string }
	var manyRobots []string
	for i := range 200 {
		manyRobots = append(manyRobots, robotObject(fmt.Sprint("web/r", i), ""))
	}
	revoke := call{"RevokeSecret", "{'subject':'robot:web/ci'}"}
	deleteRobot := call{"ApplyObjects", "{'takeOver':true,'deletions':[{'kind':'OBJECT_KIND_ROBOT','name':'web/ci'}]}"}
	for name, c := range map[string]struct {
		code   string
		byHand []call
	}{
		"rotated":             {"invalid_argument", []call{{"RotateRobot", "{'name':'web/ci','overlap':'3600s'}"}}},
		"revoked":             {"invalid_argument", []call{revoke}},
		"revoked and deleted": {"invalid_argument", []call{revoke, deleteRobot}},
		"limit reached":       {"out_of_range", []call{deleteRobot, {"ApplyObjects", objectsOf("", manyRobots...)}}},
		"project deleted":     {"not_found", []call{{"DeleteProject", "{'project':'web'}"}}},
		"taken over":          {"failed_precondition", []call{{"ApplyObjects", objectsOf(takingOver, memberObject("web/user:dev", "admin"))}}},
		"added again": {"failed_precondition", []call{
			{"RemoveProjectMember", member("web", "user:dev", "")}, {"SetProjectMember", member("web", "user:dev", "viewer")},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			f.want("root", "ApplyObjects", objectsOf("'source':'other',", projectObject("web"), memberObject("web/user:lead", "admin")))
			files := []string{memberObject("web/user:dev", "viewer"), robotObject("web/ci", robotSecret(1))}
			f.want("root", "ApplyObjects", objectsOf("", append(files, memberObject("hidden/user:clerk", "viewer"))...))
			for _, call := range c.byHand {
				f.want("lead", call.method, call.body)
			}
			f.want("root", "ApplyObjects", objectsOf(pruning, files...), c.code)
			invalidCache := "{'name':'hub/**','cache':{'remote':'typo','allow':['**']}}"
			f.wantProblems("root", objectsOf(skipping, append(files, invalidCache)...), "2 INVALID remote:")
			f.wantAccess("user:clerk", "pull", "hidden/app", allowed)

			res, err := f.objectClient(f.ledger).apply("root", objectsOf(skipping, files...))
			if err != nil || res.GetSkippedCode() != c.code {
				t.Errorf("got %v, %v", res, err)
			}
			f.wantAccess("user:clerk", "pull", "hidden/app", notAllowed)
		})
	}
}

func TestChangesThatNeedASkippedObjectAreSkipped(t *testing.T) {
	f := newAccessFixture(t)
	rule := func(name, settings string) string {
		return "{'name':'" + name + "','retentionRule':{'rule':{" + settings + "}}}"
	}
	immutable := func(name string) string {
		return "{'name':'" + name + "','immutableTags':{'tags':['v*'],'move':['nobody']}}"
	}
	f.want("root", "ApplyObjects", objectsOf("", immutable("pay/old"), robotObject("pay/departed", ""), robotObject("pay/ci", robotSecret(1))))
	f.want("lead", "ApplyObjects",
		objectsOf("", immutable("pay/new"), robotObject("pay/own", ""), rule("pay/keep", "'tags':['x'],'keepAlways':true")))
	f.want("lead", "RotateRobot", "{'name':'pay/ci'}")
	res, err := f.objectClient(f.ledger).apply("root", objectsOf(skipping,
		immutable("pay/new"), robotObject("pay/own", ""), memberObject("pay/robot:pay/own", "admin"),
		rule("pay/keep", "'tags':['v*'],'keepAlways':true"), rule("pay/clean", "'tags':['*'],'deleteAfter':0"),
		rule("hidden/clean", "'tags':['*'],'deleteAfter':0"),
		"{'name':'pay/ci','robot':{'disabled':true,'secret':{'value':'"+robotSecret(1)+"'}}}"))
	var changed []string
	for _, c := range res.GetChanges() {
		changed = append(changed, c.GetObject().GetName())
	}
	if err != nil || !slices.Equal(changed, []string{"pay/ci", "pay/departed", "hidden/clean"}) {
		t.Errorf("changed %q: %v", changed, err)
	}
}

func TestTheWrongSourceChangesNothing(t *testing.T) {
	f, guest := newAccessFixture(t), memberObject("pay/user:guest", "viewer")
	f.want("lead", "SetProjectMember", member("pay", "user:guest", "viewer"))
	f.wantProblems("root", objectsOf(skipping, guest, projectObject("web")), "0 NOT_MANAGED")
	f.want("root", "ApplyObjects", objectsOf("", projectObject("web")))
	f.want("root", "ApplyObjects", objectsOf("'source':'other',"+takingOver, guest))
	f.wantProblems("root", objectsOf(skipping, guest), "0 NOT_MANAGED")
}
