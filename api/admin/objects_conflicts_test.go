package admin

import (
	"fmt"
	"slices"
	"strings"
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

// manyTags returns the field tags with n patterns.
func manyTags(n int) string {
	var tags []string
	for i := range n {
		tags = append(tags, fmt.Sprint("t", i))
	}
	return "'tags':['" + strings.Join(tags, "','") + "']"
}

func TestARemovalOrAFullProjectDoesNotBlockOtherChanges(t *testing.T) {
	deletion := func(kind, name string) string {
		return "{'deletions':[{'kind':'OBJECT_KIND_" + kind + "','name':'" + name + "'}]}"
	}
	protection := func(name string, tags int) string {
		return "{'name':'" + name + "','tagProtection':{'repositories':['web/**'],'move':['nobody']," + manyTags(tags) + "}}"
	}
	signed := func(name, signer string) string {
		return "{'name':'" + name + "','signatureRule':{'signers':['" + signer + "']," + manyTags(49) + "}}"
	}
	exempting := func(robots string) string {
		return "{'name':'web/v','immutableTags':{'tags':['v*'],'move':[" + robots + "]}}"
	}
	const signer = "{'name':'web/key','signer':{'key':{'pem':'x'}}}"
	var fullPolicy []string
	for i := range 40 {
		fullPolicy = append(fullPolicy, signed(fmt.Sprint("web/r", i), "managed"))
	}
	robotDeleted := []string{objectsOf("", robotObject("web/ci", "")), deletion("ROBOT", "web/ci")}
	for name, c := range map[string]struct {
		byHand         []string
		valid, invalid string
	}{
		"member":                {robotDeleted, memberObject("web/robot:web/ci", "viewer"), memberObject("web/robot:web/typo", "viewer")},
		"exemption":             {robotDeleted, exempting("'robot:web/ci'"), exempting("'robot:web/ci','robot:web/typo'")},
		"signer":                {[]string{objectsOf("", signer), deletion("SIGNER", "web/key")}, signed("web/s", "key"), signed("web/s", "typo")},
		"access policy is full": {[]string{objectsOf("", protection("web/own", 999))}, protection("web/p", 1), protection("web/p", 1000)},
		"signature policy is full": {
			[]string{objectsOf("", fullPolicy...)}, signed("web/s", "new") + "," + strings.Replace(signer, "web/key", "web/new", 1),
			signed("web/s", "typo"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			files := projectObject("web") + "," + memberObject("web/user:lead", "admin") + "," + strings.Replace(signer, "web/key", "web/managed", 1)
			f.want("root", "ApplyObjects", objectsOf("", files, memberObject("hidden/user:clerk", "viewer")))
			for _, body := range c.byHand {
				f.want("lead", "ApplyObjects", body)
			}
			code := "invalid_argument"
			if strings.Contains(c.invalid, "robot:") {
				code = "permission_denied"
			}
			f.want("root", "ApplyObjects", objectsOf(skipping, files, c.invalid), code)
			f.wantAccess("user:clerk", "pull", "hidden/app", allowed)
			f.want("root", "ApplyObjects", objectsOf(skipping, files, c.valid, ruleObject("new", "user:lead", "hidden/**")), "'skippedCode'")
			f.wantAccess("user:clerk", "pull", "hidden/app", notAllowed)
			f.wantAccess("user:lead", "pull", "hidden/app", allowed)
		})
	}
}

func TestImmutableTagsThatCannotGrowAreSkipped(t *testing.T) {
	f := newAccessFixture(t)
	rule := func(name string, tags int) string {
		return "{'name':'" + name + "','immutableTags':{'move':['nobody']," + manyTags(tags) + "}}"
	}
	f.want("root", "ApplyObjects", objectsOf("", rule("pay/managed", 1)))
	f.want("lead", "ApplyObjects", objectsOf("", rule("pay/own", 990)))
	f.want("root", "ApplyObjects", objectsOf(skipping, rule("pay/managed", 20), projectObject("web")), "'skippedCode'", "ACTION_CREATE")
}

func TestALastAdminIsAConflictOnlyAfterAChangeByHand(t *testing.T) {
	f, web := newAccessFixture(t), projectObject("web")
	f.want("root", "ApplyObjects", objectsOf("", web, memberObject("web/user:lead", "admin"), memberObject("hidden/user:clerk", "viewer")))
	f.want("lead", "SetProjectMember", member("web", "user:dev", "viewer"))
	f.want("lead", "RemoveProjectMember", member("web", "user:dev", ""))
	f.wantProblems("root", objectsOf(skipping, web), "- INVALID : user:lead is the last admin")
	f.want("lead", "SetProjectMember", member("web", "user:dev", "admin"))
	f.want("lead", "RemoveProjectMember", member("web", "user:dev", ""))
	f.want("root", "ApplyObjects", objectsOf(skipping, web), "'skippedCode'", "last admin")
	f.wantAccess("user:clerk", "pull", "hidden/app", notAllowed)
	f.wantAccess("user:lead", "administer", "web/app", allowed)
}

func TestAPartialApplyExposesNoTags(t *testing.T) {
	const (
		immutable  = "{'name':'pay/new','immutableTags':{'tags':['v*'],'delete':['nobody']}}"
		keep       = "{'name':'pay/keep','retentionRule':{'rule':{'tags':['v*'],'keepAlways':true}}}"
		signed     = "{'name':'pay/key','signer':{'key':{'pem':'x'}}},{'name':'pay/s','signatureRule':{'signers':['key'],'tags':['v*']}}"
		signer     = "{'name':'key','signer':{'key':{'pem':'x'}}}"
		allSigned  = signer + ",{'name':'s','signatureRule':{'signers':['key'],'repositories':['**'],'tags':['v*']}}"
		protection = "{'name':'all','tagProtection':{'repositories':['**'],'tags':['v*'],'delete':['nobody']}}"
		cleanAll   = "{'name':'all','retentionRule':{'rule':{'repositories':['**'],'tags':['*'],'deleteAfter':0}}}"
	)
	narrowed := strings.Replace(protection, "**", "hidden/**", 1)
	for name, c := range map[string]struct {
		skipped       string
		before, after []string
	}{
		"delete rule without its immutable tags":   {immutable, nil, []string{deleteAllObject}},
		"keep rule replaced by immutable tags":     {immutable, []string{keep}, nil},
		"protection replaced by immutable tags":    {immutable, []string{protection}, nil},
		"protection narrowed":                      {immutable, []string{protection}, []string{narrowed}},
		"signature rule moved to the project":      {signed, []string{allSigned}, []string{signer}},
		"keep rule pruned without its delete rule": {keep, []string{cleanAll, strings.Replace(keep, "pay/", "hidden/", 1)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f, web := newAccessFixture(t), projectObject("web")
			f.want("root", "ApplyObjects", objectsOf("", append(c.before, web)...))
			f.want("lead", "ApplyObjects", objectsOf("", strings.Replace(c.skipped, "v*", "x", 1)))
			f.want("root", "ApplyObjects", objectsOf(skipping, append(c.after, web, c.skipped)...), "depends on the skipped", noChanges)
		})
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
