package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// personalProjectOf logs a user of the fixture in, and returns the user's personal project.
func (f *accessFixture) personalProjectOf(user string) string {
	f.t.Helper()
	if _, err := NewPersonalProjects(Config{Ledger: f.ledger, Users: fixtureUsers}).Ensure(f.t.Context(), f.ids[user]); err != nil {
		f.t.Fatal(err)
	}
	var name string
	err := f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) error {
		name, _ = v.Access().PersonalProject(f.ids[user].Subject)
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return name
}

func TestAnotherUsersProjectNeverBecomesAPersonalProject(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "CreateProject", "{'project':'clerk'}")
	f.want("dev", "SetProjectMember", member("clerk", "user:clerk", "admin"))
	if name := f.personalProjectOf("clerk"); !strings.HasPrefix(name, "clerk-") {
		t.Errorf("clerk got the project %q, expected a new one", name)
	}
	f.want("root", "CreateProject", "{'project':'lead'}")
	f.want("root", "SetProjectMember", member("lead", "user:lead", "admin"))
	if name := f.personalProjectOf("lead"); name != "lead" {
		t.Errorf("lead got the project %q, expected the one that a registry-wide admin prepared", name)
	}
}

func TestCacheOfAllRepositoriesPostponesNewProjects(t *testing.T) {
	f, _ := newProjectFixture(t)
	for listed := f.want("root", "ListRepositories", ""); valueIn(listed, "name") != ""; listed = f.want("root", "ListRepositories", "") {
		f.want("root", "RemoveRepository", "{'name':'"+valueIn(listed, "name")+"'}") // a cache cannot cover pushed images
	}
	do := func(c *metav1.Command) {
		t.Helper()
		if _, err := f.ledger.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	do(&metav1.Command{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}, Kind: &metav1.Command_SetProxy{
		SetProxy: &metav1.SetProxy{Proxy: &metav1.Proxy{Repositories: "**", Allow: []string{"**"}}},
	}})
	f.want("dev", "CreateProject", "{'project':'free'}", "failed_precondition", "cache covers all repositories")
	f.want("root", "CreateProject", "{'project':'free'}", "do not accept pushes")
	if name := f.personalProjectOf("clerk"); name != "" {
		t.Errorf("clerk got the project %q within the cache", name)
	}
	do(&metav1.Command{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}, Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: "**"}}})
	if name := f.personalProjectOf("clerk"); name != "clerk" {
		t.Errorf("clerk got the project %q after the cache was deleted", name)
	}
}

func TestOwnerOfARobotReservesEachOfItsProjects(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("root", "CreateRobot", "{'name':'both','role':'viewer','repositories':['one/**','two/**']}")
	f.want("root", "ApplyPolicy", rulesOf(fixtureRules))
	f.want("dev", "CreateProject", "{'project':'two'}", "aborted", "this name is taken")
}

func TestUsedNamesAreFoundInAnAuditLogWithoutProjectHistory(t *testing.T) {
	f, log := newProjectFixture(t)
	log.records = []*auditv1.Record{{Repository: "audited/app", Outcome: "accepted"}}
	f.serve(func(c *Config) { c.ProjectCreators, c.Audit = []string{policy.Everybody}, struct{ Audit }{log} })
	f.want("dev", "CreateProject", "{'project':'audited'}", "aborted", "this name is taken")
	f.want("dev", "CreateProject", "{'project':'unused'}")
}

func TestLaterProjectDoesNotSeeEarlierAccessRules(t *testing.T) {
	f, log := newProjectFixture(t)
	recordLastChange := func(action, subject string) {
		err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			index := v.Access().Rules().Policy().GetApplied().GetIndex()
			log.records = append(log.records, &auditv1.Record{Action: action, Subject: subject, Revision: index})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		f.clock.Add(int64(time.Second))
	}
	f.want("dev", "CreateRobot", "{'name':'former','role':'developer','repositories':['web/**']}")
	recordLastChange("robot.create", "robot:former")
	f.want("dev", "DeleteProject", "{'project':'web'}")
	f.clock.Add(int64(time.Second))
	f.want("root", "CreateProject", "{'project':'web'}")
	f.want("root", "SetProjectMember", member("web", "user:lead", "admin"))
	f.want("lead", "CreateRobot", "{'name':'present','role':'developer','repositories':['web/**']}")
	recordLastChange("robot.create", "robot:present")
	f.want("lead", "RemoveRobot", "{'name':'present'}")

	f.want("lead", "ListRevisions", "", "robot-present", "!former")
	f.want("lead", "SearchAudit", "", "robot:present", "!former")
	f.want("lead", "GetPolicy", "{'revision':2}", "'name':'lead'", "!former")
	f.want("root", "GetPolicy", "{'revision':2}", "robot-former")
}

func TestAddingAnotherUsersRobotWarns(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "CreateRobot", "{'name':'deploy','role':'viewer','repositories':['web/**']}")
	f.want("root", "SetProjectMember", member("pay", "robot:deploy", "maintainer"), "created its secrets or mappings: user:dev")
	f.want("root", "SetProjectMember", member("web", "robot:deploy", "maintainer"), "!warnings")
}

func TestAnotherProjectCannotBlockARuleName(t *testing.T) {
	f, _ := newProjectFixture(t)
	const rule = "{'name':'%s','who':['user:clerk'],'role':'viewer','repositories':['%s/**']}"
	f.want("dev", "ApplyPolicy", rulesOf(fmt.Sprintf(rule, "pay/readers", "web")), "'applied':true")
	f.want("lead", "ApplyPolicy", with(dry, rulesOf(fmt.Sprintf(rule, "readers", "pay"))), "'name':'readers'")
}

func TestAccessCheckRevealsNoRobotOfAnotherProject(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("lead", "CreateRobot", "{'name':'pay/own'}")
	const check = "{'subject':'robot:pay/%s','verb':'pull','repository':'web/app'}"
	for _, name := range []string{"own", "absent"} {
		f.want("dev", "CheckAccess", fmt.Sprintf(check, name), "permission_denied", "is not a member of project web")
	}
	f.want("root", "CheckAccess", fmt.Sprintf(check, "own"), notAllowed)
	f.want("root", "SetProjectMember", member("web", "robot:pay/own", "viewer"))
	f.want("dev", "CheckAccess", fmt.Sprintf(check, "own"), allowed)
}

func TestAnonymousCallersDoNotSeeWhoOwnsAPersonalProject(t *testing.T) {
	res := &adminv1.GetProjectResponse{Project: &adminv1.Project{Name: "ann-example.com", PersonalOf: "user:ann@example.com"}}
	if err := hideUsers(res); err != nil || res.GetProject().GetPersonalOf() != "" {
		t.Errorf("got %v, %v", res, err)
	}
}
