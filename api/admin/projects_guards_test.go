package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
)

func (f *accessFixture) forbid(public, anonymousPush bool) {
	settings := meta.DefaultSettings()
	settings.ForbidPublic, settings.ForbidAnonymousPush = public, anonymousPush
	if err := f.ledger.Configure(f.t.Context(), settings); err != nil {
		f.t.Fatal(err)
	}
}

func anonymousRule(role, pattern string) string {
	return "{'name':'open','who':['anonymous'],'role':'" + role + "','repositories':['" + pattern + "']}"
}

func TestSettingForbidsPublicProjects(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "UpdateProject", "{'project':'web','visibility':'public'}")
	f.forbid(true, false)
	f.wantAccess("anonymous", "pull", "web/app", notAllowed)
	f.want("clerk", "ListProjects", "", "!web")
	f.want("dev", "UpdateProject", "{'project':'web','description':'x'}", "'visibility':'private'", "projects.forbidpublic")
	for _, call := range [][2]string{
		{"CreateProject", "{'project':'new','visibility':'public'}"},
		{"UpdateProject", "{'project':'pay','visibility':'public'}"},
		{"ApplyPolicy", rulesOf(fixtureRules, anonymousRule("viewer", "pay/api"))},
		{"ApplyObjects", objectsOf("", "{'name':'new','project':{'public':true}}")},
		{"ApplyObjects", objectsOf("", ruleObject("open", "anonymous", "pay/**"))},
	} {
		f.want("root", call[0], call[1], "permission_denied", "projects.forbidpublic")
	}
	f.forbid(false, true)
	f.wantAccess("anonymous", "pull", "web/app", allowed)
}

func TestSettingForbidsAnonymousPushes(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "ApplyPolicy", rulesOf(anonymousRule("developer", "web/app/**")))
	f.forbid(false, true)
	f.wantAccess("anonymous", "push", "web/app/x", notAllowed)
	f.wantAccess("anonymous", "pull", "web/app/x", allowed)
	f.want("dev", "ApplyPolicy", rulesOf(anonymousRule("developer", "web/**")), "permission_denied", "projects.forbidanonymouspush")
	f.want("dev", "ApplyPolicy", rulesOf(anonymousRule("developer", "web/app/x")))
	f.want("dev", "ApplyPolicy", rulesOf(anonymousRule("viewer", "web/**")))
}

func TestCreatorCreatesTheirDeletedProjectAgain(t *testing.T) {
	const web = "{'project':'web'}"
	f, _ := newProjectFixture(t)
	f.put(t, "web/app", "w", nil, "", "v1")
	f.want("dev", "RemoveRepository", "{'name':'web/app'}")
	f.want("dev", "EmptyTrash", web)
	f.want("dev", "DeleteProject", web, "!only a registry-wide admin")
	f.want("lead", "CreateProject", web, "aborted")
	f.want("dev", "ApplyObjects", objectsOf("", projectObject("web")))
	f.want("dev", "DeleteProject", web)
	f.want("dev", "CreateProject", web)
	f.want("root", "DeleteProject", web)
	f.want("dev", "CreateProject", web, "aborted")
}

func TestCreatingAProjectAgainEvadesNoRestriction(t *testing.T) {
	for method, request := range map[string]string{
		"SetQuota":     "{'project':'web','quota':{'tags':1}}",
		"SetFreeze":    "{'repositories':'web/**','reason':'r','ttl':'600s'}",
		"SetRetention": setProjectRules("", 0, deleteAllRule("wide", "web/**','pay/**")),
	} {
		f, _ := newProjectFixture(t)
		f.want("root", method, request)
		f.want("dev", "DeleteProject", "{'project':'web'}", "only a registry-wide admin")
		f.want("dev", "CreateProject", "{'project':'web'}", "aborted")
	}
}

func TestFeedHidesTheEventsOfAnEarlierProject(t *testing.T) {
	const web = "{'project':'web'}"
	f, _ := newProjectFixture(t)
	f.put(t, "web/earlier", "w", nil, "", "v1")
	f.want("dev", "RemoveRepository", "{'name':'web/earlier'}")
	f.want("dev", "EmptyTrash", web)
	f.want("dev", "DeleteProject", web)
	f.want("root", "CreateProject", web)
	f.want("root", "SetProjectMember", member("web", "user:lead", "admin"))
	f.put(t, "web/later", "w", nil, "", "v1")
	f.want("root", "CreateProject", "{'project':'pay'}") // it has repositories, so it is no new use of the name
	f.want("lead", "WatchEvents", "", "web/later", "pay/api", "!web/earlier")
	f.want("root", "WatchEvents", "", "web/earlier")
}

const keepReleases = "{'name':'releases','repositories':['pay/**'],'tags':['v*'],'keepAlways':true}"

func TestProjectAdminCannotChangeARuleOfTheRegistryWideFile(t *testing.T) {
	for _, project := range []string{"", "pay"} {
		f := newTrashFixture(t)
		f.want("lead", "SetRetention", setProjectRules("pay", 0, deleteAllRule("releases", "pay/x"))) // using the name first gives no control
		f.want("root", "SetRetention", setProjectRules("", 1, keepReleases))
		f.want("lead", "SetRetention", setProjectRules(project, 2, deleteAllRule("releases", "pay/**")), "permission_denied")
		f.want("lead", "SetRetention", setProjectRules(project, 2, keepReleases), "'revision':'2'")
		f.want("lead", "SetRetention", setProjectRules(project, 2, deleteAllRule("all", "pay/**")), "'revision':'3'")
		f.want("lead", "GetRetention", "{'project':'"+project+"'}", "'readOnlyRules':['pay/releases']")
		f.want("lead", "PlanRetention", "{'repositories':'pay/**','project':'"+project+"','policy':{}}", "kept always")
	}
}

func TestProjectAdminCannotApplyOverARuleOfTheRegistryWideFile(t *testing.T) {
	f := newTrashFixture(t)
	rule := func(tags string) string {
		return "{'name':'pay/releases','retentionRule':{'rule':{'tags':['" + tags + "'],'keepAlways':true}}}"
	}
	f.want("root", "SetRetention", setProjectRules("", 0, keepReleases))
	f.want("lead", "ApplyObjects", objectsOf(takingOver, rule("none")), "permission_denied", "registry-wide file")
	f.want("lead", "ApplyObjects", objectsOf(takingOver, rule("v*")), noChanges)
	deletion := "{" + takingOver + "'deletions':[{'kind':'OBJECT_KIND_RETENTION_RULE','name':'pay/releases'}]}"
	f.want("lead", "ApplyObjects", deletion, "permission_denied")
	f.want("root", "ListObjects", "", "pay/releases", "!pay/default")
}

func TestAdminOfSeveralProjectsChangesOnlyTheirOwnSharedRules(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "SetProjectMember", member("web", "user:lead", "admin"))
	own, other := deleteAllRule("own", "pay/**','web/**"), deleteAllRule("other", "pay/**','web/**")
	f.want("lead", "SetRetention", setProjectRules("", 0, own))
	f.want("root", "SetRetention", setProjectRules("", 1, own, other))
	f.want("lead", "SetRetention", setProjectRules("", 2))
	f.want("lead", "GetRetention", "", "'other'", "!'own'")
}
