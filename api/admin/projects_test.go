package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listedAuditLog has a fixed list of records, which it filters by repository and outcome.
type listedAuditLog struct {
	fakeAuditLog
	records []*auditv1.Record
}

func (*listedAuditLog) Record(*auditv1.Record) {}

func (l *listedAuditLog) Search(_ context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error {
	return send(&adminv1.SearchAuditResponse{Records: filter(l.records, func(r *auditv1.Record) bool {
		return (q.GetRepository() == "" || policy.Covers([]string{q.GetRepository()}, r.GetRepository())) && strings.HasPrefix(r.GetOutcome(), q.GetOutcome())
	})})
}

func (l *listedAuditLog) HadRepositories(_ context.Context, project string, since time.Time) (bool, error) {
	return slices.ContainsFunc(l.records, func(r *auditv1.Record) bool {
		return meta.ProjectOf(r.GetRepository()) == project && r.GetOutcome() == "accepted" && !r.GetTimestamp().AsTime().Before(since)
	}), nil
}

// newProjectFixture lets everybody create projects. dev has created the project web.
func newProjectFixture(t *testing.T) (*accessFixture, *listedAuditLog) {
	t.Helper()
	f, log, settings := newAccessFixture(t), &listedAuditLog{}, meta.DefaultSettings()
	settings.Trash = &metav1.Trash{Keep: int64(time.Hour)}
	if err := f.ledger.Configure(t.Context(), settings); err != nil {
		t.Fatal(err)
	}
	f.serve(func(c *Config) { c.ProjectCreators, c.Audit = []string{policy.Everybody}, log })
	f.want("dev", "CreateProject", "{'project':'web','description':'Shop front'}", "'visibility':'private'", "administer")
	return f, log
}

func (f *accessFixture) wantAccess(subject, verb, repository string, texts ...string) {
	f.t.Helper()
	repository, tag, _ := strings.Cut(repository, ":")
	f.want("socket", "CheckAccess", fmt.Sprintf("{'subject':'%s','verb':'%s','repository':'%s','tag':'%s'}", subject, verb, repository, tag), texts...)
}

func member(project, subject, role string) string {
	return fmt.Sprintf("{'project':'%s','subject':'%s','role':'%s'}", project, subject, role)
}

const allowed, notAllowed = "'allowed':true", "!'allowed':true"

func TestOnlyListedUsersCreateProjects(t *testing.T) {
	f := newAccessFixture(t)
	f.want("dev", "CreateProject", "{'project':'web'}", "permission_denied", "projects.creators")
	f.serve(func(c *Config) {
		c.ProjectCreators, c.Audit = []string{"group:pay", "user:root", "group:directory"}, nil
	})
	f.ids["external"] = policy.Identity{Subject: "user:eve", Groups: []string{"directory"}}
	for who, want := range map[string]string{"dev": "'name'", "external": "'name'", "clerk": "permission_denied", "robot": "permission_denied", "token": "permission_denied"} {
		f.want(who, "CreateProject", "{'project':'of-"+who+"'}", want)
	}
	f.want("dev", "GetProjectOptions", "", "'mayCreate':true")
	f.want("clerk", "GetProjectOptions", "", "!mayCreate")
	for _, request := range []string{"{}", "{'project':'Web'}", "{'project':'a/b'}", "{'project':'*'}", "{'project':'a','visibility':'open'}", `{'project':'a','description':'x\ny'}`} {
		f.want("dev", "CreateProject", request, "invalid_argument")
	}
	for i := range 99 {
		f.want("dev", "CreateProject", fmt.Sprintf("{'project':'p%d'}", i))
	}
	if got := f.call("dev", "CreateProject", "{'project':'more'}"); !strings.Contains(got, "maximum of 100") {
		t.Errorf("the 101st project: %s", got)
	}
}

func TestUsedNamesNeedARegistryWideAdmin(t *testing.T) {
	f, log := newProjectFixture(t)
	f.put(t, "pushed/app", "p", nil, "", "v1")
	f.put(t, "trashed/app", "t", nil, "", "v1")
	f.want("socket", "RemoveRepository", "{'name':'trashed/app'}")
	f.want("socket", "ApplyPolicy", rulesOf(fixtureRules, "{'name':'r','who':['user:clerk'],'role':'viewer','repositories':['ruled/app']}"))
	f.want("socket", "SetQuota", "{'project':'limited','quota':{'tags':1}}")
	f.want("socket", "SetFreeze", "{'repositories':'frozen/**','reason':'r','ttl':'600s'}")
	f.want("lead", "CreateProject", "{'project':'deleted'}")
	f.want("lead", "DeleteProject", "{'project':'deleted'}")
	log.records = []*auditv1.Record{{Repository: "audited/app", Outcome: "accepted"}, {Repository: "probed/app", Outcome: "refused", User: "user:curious"}}
	for name := range strings.FieldsSeq("library pushed trashed ruled limited frozen deleted audited") {
		f.want("dev", "CreateProject", "{'project':'"+name+"'}", "aborted", "project "+name+": this name is taken")
		f.want("root", "CreateProject", "{'project':'"+name+"'}")
	}
	f.want("lead", "CreateProject", "{'project':'web'}", "aborted", "this name is taken")

	f.want("dev", "CreateProject", "{'project':'probed'}")
	later := timestamppb.New(time.Unix(0, f.clock.Load()).Add(time.Second))
	log.records = append(log.records, &auditv1.Record{Repository: "probed/app", User: "user:later", Timestamp: later},
		&auditv1.Record{Action: "secret.issue", Subject: "robot:probed/ci", Revision: 1, Timestamp: later},
		&auditv1.Record{Action: "secret.issue", Subject: "robot:pay/ci", Revision: 1, Timestamp: later})
	f.want("dev", "SearchAudit", "", "user:later", "robot:probed/ci", "!user:curious", "!robot:pay/ci")
}

func TestEmptyProjectsAreListedForThoseWhoMaySeeThem(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("socket", "ApplyPolicy", rulesOf(fixtureRules, "{'name':'r','who':['user:clerk'],'role':'admin','repositories':['delegated/**']}"))
	f.want("dev", "ListProjects", "", "'name':'web'", "Shop front", "!delegated")
	f.want("root", "ListProjects", "", "'name':'web'")
	f.want("clerk", "ListProjects", "", "'name':'delegated'", "!web")
	f.want("token", "ListProjects", "", "!web")
	f.want("clerk", "GetProject", "{'project':'web'}", "not_found")
	f.want("root", "GetProject", "{'project':'absent'}", "not_found")
	f.want("root", "SetProjectMember", member("absent", "user:dev", "viewer"), "not_found")

	f.want("dev", "UpdateProject", "{'project':'web','visibility':'public'}", "'visibility':'public'", "Shop front")
	f.want("clerk", "GetProject", "{'project':'web'}", "Shop front")
	f.want("clerk", "ListProjectMembers", "{'project':'web'}", "permission_denied")
	f.wantAccess("anonymous", "pull", "web/app", allowed, "web/public")
	f.wantAccess("anonymous", "push", "web/app", notAllowed)
	f.want("dev", "UpdateProject", "{'project':'web','visibility':'private'}", "!warnings")
	f.wantAccess("anonymous", "pull", "web/app", notAllowed)
	f.want("socket", "ApplyPolicy", rulesOf(fixtureRules, "{'name':'open','who':['anonymous'],'role':'viewer','repositories':['web/**']}",
		"{'name':'initial','who':['login:htpasswd'],'role':'maintainer','repositories':['**']}"))
	f.want("dev", "GetProject", "{'project':'web'}", "'visibility':'public'", "everybody pull: open", "while the rule initial exists")
}

func TestApplyLeavesProjectEntriesUnchanged(t *testing.T) {
	f, _ := newProjectFixture(t)
	before := f.want("socket", "GetPolicy", "")
	f.want("dev", "SetProjectMember", member("web", "user:clerk", "developer"), "!warnings")
	f.want("dev", "SetProjectMember", member("web", "group:hidden", "viewer"))
	f.want("lead", "SetProjectMember", member("pay", "user:Clerk", "viewer"), "is the name right") // pay has no row yet
	f.want("dev", "CreateRobot", "{'name':'web/ci','role':'developer','tags':['dev-*']}")
	f.want("dev", "SetProjectProtection", "{'project':'web','protection':{'name':'releases','tags':['v*'],'move':['robot:ci'],'delete':['nobody']}}")
	if after := f.want("socket", "GetPolicy", ""); after != before {
		t.Errorf("the access policy changed to %s", after)
	}
	f.want("socket", "ApplyPolicy", "{'sections':['groups','rules','protect','robots'],'policy':{'groups':[{'name':'hidden','members':['user:auditor']}]}}", "'applied':true")
	f.wantAccess("user:clerk", "push", "web/app", allowed, "'rule':'web/developers'")
	f.wantAccess("user:clerk", "push", "website/app", notAllowed)
	f.wantAccess("user:auditor", "pull", "web/app", allowed, "'decides':true")
	f.wantAccess("robot:web/ci", "push", "web/app:dev-1", allowed, "web/robot-ci")
	f.wantAccess("robot:web/ci", "push", "web/app:v1", notAllowed)
	f.wantAccess("user:dev", "move", "web/app:v1", notAllowed, "web/releases: only robot:web/ci")
	f.want("dev", "ListGrants", "{'repository':'web/app'}", "user:clerk", "user:auditor", "robot:web/ci")
	f.want("dev", "ApplyPolicy", with(dry, rulesOf()), "!lock yourself out")

	f.want("dev", "RemoveProjectMember", member("web", "user:clerk", ""))
	f.wantAccess("user:clerk", "pull", "web/app", notAllowed)
	f.want("dev", "RemoveProjectMember", member("web", "user:clerk", ""), "not_found")
	for _, request := range []string{member("web", "clerk", "viewer"), member("web", "anonymous", "viewer"), member("web", "user:clerk", "boss"), member("web", "user:dev", "")} {
		f.want("dev", "SetProjectMember", request, "invalid_argument")
	}
}

func TestProjectKeepsItsLastAdmin(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "CreateRobot", "{'name':'web/ci'}")
	for _, admin := range []string{"robot:ci", "user:misspelled", "group:unknown"} {
		f.want("dev", "SetProjectMember", member("web", admin, "admin"))
	}
	f.want("dev", "RemoveProjectMember", member("web", "user:dev", ""), "failed_precondition", "last admin")
	f.want("root", "SetProjectMember", member("web", "user:dev", "viewer"), "failed_precondition", "last admin")
	f.want("root", "DisableSubject", "{'subject':'user:dev'}", "no other admin", ": web")
	f.want("root", "DisableSubject", "{'subject':'user:dev','enable':true}")
	f.want("dev", "SetProjectMember", member("web", "group:pay", "admin"))
	f.want("dev", "RemoveProjectMember", member("web", "user:dev", ""), "still has access through these rules: web/admins")
	f.want("root", "ApplyPolicy", with(dry, "{'sections':['groups'],'policy':{'groups':[{'name':'pay'}]}}"), "lose their last admin: web")
	f.want("dev", "RemoveProjectMember", with("'force':true", member("web", "group:pay", "")))

	// Two admins leave at the same time.
	f.want("lead", "CreateProject", "{'project':'race'}")
	f.want("lead", "SetProjectMember", member("race", "user:clerk", "admin"))
	other, once := *f, func() {}
	f.serve(func(c *Config) { c.Ledger = hookedLedger{c.Ledger, func(*meta.View) {}, func() { once() }} })
	once = sync.OnceFunc(func() { other.want("clerk", "RemoveProjectMember", member("race", "user:clerk", "")) })
	f.want("lead", "RemoveProjectMember", member("race", "user:lead", ""), "failed_precondition")
}

func TestRobotNamesAreScopedToProjects(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("lead", "CreateRobot", "{'name':'pay/build','role':'viewer'}", "robot:pay/build")
	f.want("dev", "CreateRobot", "{'name':'web/build','role':'developer'}", "robot:web/build")
	f.want("dev", "CreateRobot", "{'name':'web/build'}", "aborted")
	f.want("dev", "CreateRobot", "{'name':'web/wide','role':'viewer','repositories':['pay/**']}", "invalid_argument")
	f.want("dev", "CreateRobot", "{'name':'ci','role':'viewer','repositories':['web/**']}", "robot:web/ci") // pay has the robot ci
	f.want("dev", "RotateRobot", "{'name':'ci'}", "robot:web/ci")
	f.want("lead", "RotateRobot", "{'name':'ci'}", "'subject':'robot:ci'")
	f.want("lead", "RevokeSecret", "{'subject':'robot:build'}", "robot:pay/build")
	f.want("root", "RemoveRobot", "{'name':'build'}", "not_found", "pay/build, web/build")
	f.want("dev", "ListRobots", "", "web/build", "web/robot-build", "!pay/")
	f.want("root", "ListRobots", "{'project':'pay'}", "'name':'ci'", "pay/build", "!web/")
	f.want("root", "ApplyPolicy", rulesOf("{'name':'r','who':['robot:web/ci'],'role':'viewer','repositories':['**']}"), "invalid_argument", "project member add")

	foreign := f.call("lead", "SetProjectMember", member("pay", "robot:web/build", "viewer"))
	if absent := f.call("lead", "SetProjectMember", member("pay", "robot:web/other", "viewer")); codeIn(foreign) != "permission_denied" ||
		strings.Replace(valueIn(absent, "message"), "other", "build", 1) != valueIn(foreign, "message") {
		t.Errorf("another project's robot: %s; a missing robot: %s", foreign, absent)
	}
	f.want("root", "SetProjectMember", member("pay", "robot:web/build", "viewer"))
	f.want("dev", "RotateRobot", "{'name':'build'}", "permission_denied") // the secret would give access to pay
	f.want("dev", "RemoveRobot", "{'name':'build'}", "web/build")
	f.want("dev", "CreateRobot", "{'name':'web/build'}")
	f.wantAccess("robot:web/build", "pull", "pay/api", notAllowed)
}

func TestProjectAdminsApplyFilesWithTheSameNames(t *testing.T) {
	f, _ := newProjectFixture(t)
	file := rulesOf("{'name':'dev','who':['user:clerk'],'role':'viewer','repositories':['web/**']}")
	f.want("dev", "ApplyPolicy", file, "'name':'web/dev'")
	f.want("dev", "ApplyPolicy", file, "!changes")
	f.wantAccess("user:dev", "push", "pay/api", allowed, "'rule':'dev'")
}

func TestRegistryWideAdminsProtectionStays(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.put(t, "web/app", "w", nil, "", "v1")
	protection := "{'project':'web','protection':{'name':'%s','tags':['v*'],'delete':['nobody']}}"
	f.want("dev", "SetProjectProtection", fmt.Sprintf(protection, "own"))
	f.want("dev", "RemoveProjectProtection", "{'project':'web','name':'own','dryRun':true}", "lose protection: web/app:v1")
	f.want("root", "SetProjectProtection", fmt.Sprintf(protection, "imposed"))
	f.want("dev", "RemoveProjectProtection", "{'project':'web','name':'own'}", "!warnings")
	f.want("dev", "RemoveProjectProtection", "{'project':'web','name':'imposed'}", "permission_denied")
	if got := f.call("dev", "RemoveRepository", "{'name':'web/app'}"); !strings.Contains(got, "web/imposed") {
		t.Errorf("deleting a protected repository: %s", got)
	}
}

func TestLaterProjectInheritsNothing(t *testing.T) {
	f, _ := newProjectFixture(t)
	spanning := "{'name':'span','who':['user:clerk'],'role':'viewer','repositories':['web/**','hidden/**']}"
	f.want("dev", "SetProjectMember", member("web", "user:lead", "admin"))
	f.want("dev", "CreateRobot", "{'name':'web/ci','role':'developer'}")
	f.want("dev", "CreateRobot", "{'name':'legacy','role':'developer','repositories':['web/**']}")
	f.want("dev", "SetProjectProtection", "{'project':'web','protection':{'name':'releases','tags':['v*'],'move':['nobody']}}")
	f.want("root", "SetQuota", "{'project':'web','quota':{'tags':77}}")
	f.put(t, "web/app", "first", nil, "", "v1")
	f.want("dev", "DeleteProject", "{'project':'web'}", "failed_precondition", "not empty")
	f.want("dev", "RemoveRepository", "{'name':'web/app'}")
	f.want("dev", "DeleteProject", "{'project':'web'}", "failed_precondition", "trash")
	f.want("dev", "SetProjectMember", member("web", "user:clerk", "admin"))
	f.want("clerk", "ListTrash", "{'repositories':'web/**'}", "!web/app") // clerk was no admin at the deletion
	f.want("dev", "EmptyTrash", "{'project':'web'}", "values")
	f.want("dev", "SetFreeze", "{'repositories':'web/**','reason':'old freeze','ttl':'600s'}")
	f.want("root", "ApplyPolicy", rulesOf(fixtureRules, spanning, "{'name':'own','who':['robot:legacy'],'role':'viewer','repositories':['web/app']}"))
	f.want("dev", "DeleteProject", "{'project':'web'}", "permission_denied", "registry-wide admin")
	f.want("root", "DeleteProject", "{'project':'web','dryRun':true}", "user:lead", "web/ci, legacy", "own, span")
	f.want("dev", "GetProject", "{'project':'web'}")
	f.want("root", "DeleteProject", "{'project':'web'}")
	f.want("root", "DeleteProject", "{'project':'web'}", "not_found")

	f.want("socket", "CreateProject", "{'project':'web'}", "!already in use", "!'tags'", "!Shop front")
	f.want("root", "ListProjectMembers", "{'project':'web'}", "!members", "!web/", "!span")
	f.want("root", "GetPolicy", "", "!web", "!legacy", "span")
	f.want("root", "ListFreezes", "", "!old freeze")
	f.want("root", "SetProjectRobot", "{'project':'web','robot':{'name':'ci'}}")
	f.want("root", "ListRobots", "{'project':'web'}", "web/ci", "!secrets")
	f.want("root", "SetProjectProtection", "{'project':'web','createOnly':true,'protection':{'name':'releases','tags':['v*'],'move':['nobody']}}")
	f.put(t, "web/app", "second", nil, "", "v1")
}

func TestProjectChangesNeedAFinalizedUpgradeAndTokens(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.NoRules = errors.New("set http.host") })
	f.want("lead", "SetProjectMember", member("pay", "user:dev", "viewer"), "failed_precondition", "set http.host")
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	for method := range strings.FieldsSeq("CreateProject UpdateProject DeleteProject SetProjectMember SetProjectRobot SetProjectProtection CreateRobot") {
		f.want("socket", method, "{'project':'pay','name':'pay/ci','role':'viewer','robot':{'name':'ci'}}", "failed_precondition", "command version 10")
	}
	f.want("socket", "GetProjectOptions", "", "!supported", "!mayCreate")
}

func TestPersonalProjectsHaveValidDistinctNames(t *testing.T) {
	f, log := newProjectFixture(t)
	log.records = []*auditv1.Record{{Repository: "audited/app", Outcome: "accepted"}}
	personal := NewPersonalProjects(Config{Ledger: f.ledger, Audit: log, Users: func() []string { return []string{"ann"} }})
	ensure := func(user string) bool {
		f.ids[user] = policy.Identity{Subject: policy.KindUser + user}
		changed, err := personal.Ensure(t.Context(), f.ids[user])
		if err != nil {
			t.Fatal(err)
		}
		return changed
	}
	var names []string
	for _, c := range [][2]string{
		{"Ann", "ann-?"}, {"ann", "ann"}, {"Bob.Lee@example.com", "bob.lee-example.com"}, {"bob.lee example.com", "bob.lee-example.com-?"}, {`CORP\_x__`, "corp-x"},
		{"李雷", "user-?"}, {"韩梅", "user-?"}, {"library", "library-?"}, {"web", "web-?"}, {"hidden", "hidden-?"}, {"audited", "audited-?"},
		{strings.Repeat("a", 63) + ".b", strings.Repeat("a", 63)},
	} {
		if !ensure(c[0]) || ensure(c[0]) {
			t.Errorf("%s: expected a change at the first login only", c[0])
		}
		name := valueIn(f.want(c[0], "GetProjectOptions", ""), "personalProject")
		if base, hashed := strings.CutSuffix(c[1], "?"); !strings.HasPrefix(name, base) || hashed == (name == base) || slices.Contains(names, name) {
			t.Errorf("%s: got the project %q, expected %s", c[0], name, c[1])
		}
		names = append(names, name)
	}
	f.want("ann", "GetProject", "{'project':'ann'}", "'personalOf':'user:ann'", "administer")
	f.want("ann", "DeleteProject", "{'project':'ann'}")
	if ensure("ann") {
		t.Error("a deleted personal project was created again")
	}
}

func TestSelfServiceCannotFillTheAccessPolicy(t *testing.T) {
	f, _ := newProjectFixture(t)
	who := strings.Repeat("'user:"+strings.Repeat("x", 250)+"',", 2100)
	large := "{'name':'large','who':[" + who + "'user:dev'],'role':'viewer','repositories':['web/**']}"
	f.want("dev", "ApplyPolicy", rulesOf(large), "invalid_argument", "registry-wide admin")
	f.want("root", "ApplyPolicy", rulesOf(fixtureRules, large))
	f.want("dev", "ApplyPolicy", rulesOf(), "'applied':true")
}
