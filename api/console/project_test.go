package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func seedProject(d *actionFixture, project, text string) {
	if policy.CheckDescription(text) != nil {
		text = `<script>alert(1)</script>"'`
	}
	name := text
	if !strings.Contains(text, "<") { // names are in URLs, and a page for a missing name repeats it
		name = "seed"
	}
	for _, c := range []*metav1.Command{
		{Kind: &metav1.Command_UpdateProject{UpdateProject: &metav1.UpdateProject{Project: project, Description: &text}}},
		{Kind: &metav1.Command_SetProjectMember{SetProjectMember: &metav1.SetProjectMember{Project: project, Subject: "group:" + name, Role: "viewer"}}},
		{Kind: &metav1.Command_SetProjectRobot{SetProjectRobot: &metav1.SetProjectRobot{Project: project, Robot: &metav1.ProjectRobot{Name: "seed", Description: text}}}},
		{Kind: &metav1.Command_SetProjectProtection{SetProjectProtection: &metav1.SetProjectProtection{
			Project: project, Protection: &metav1.Protection{Name: name, Tags: []string{"seed"}, Move: []string{policy.Nobody}},
		}}},
	} {
		_, err := d.ledger.Propose(d.t.Context(), c)
		d.must(err)
	}
}

func TestUserRunsAProjectWithoutAnAdmin(t *testing.T) {
	d := newActionFixture(t)
	d.get("/ui/").lacks("New project")
	d.get(newProjectPath).offersNo("create-project")
	d.logIn("ben")
	d.get("/ui/").has("New project")
	d.submit(d.get(newProjectPath).form("create-project", "name", "shop")).wantStatus(http.StatusConflict).has("name is taken")
	d.submit(d.get(newProjectPath).form("create-project", "name", "web", "description", "Shop front")).has("Created the project", "Shop front", "Private")
	d.get("/ui/").has("web")

	const tabs = projectsPath + "web/"
	d.submit(d.get(tabs+"members/edit").form("save-member", "name", "ann", "role", "viewer")).has("user:ann", "now has the role")
	d.submit(d.get(tabs+"members/edit").form("save-member", "kind", "group", "name", "sre")).has("group:sre", "matches no user")
	d.submit(d.get(tabs + "members/remove?subject=user:ben").form("remove")).has("last admin")
	d.submit(d.get(tabs + "members/remove?subject=group:sre").form("remove")).has("Removed")
	d.submit(d.get("/ui/robots/new?project=web").form("create-robot", "name", "ci")).has("-u web/ci")
	d.submit(d.get("/ui/protect?repository=web/**").form("protect", "tags", "v*")).has("is now in effect")
	d.grant("user:nobody", "viewer", "other/**")
	d.get(tabs+"robots").has("web/ci", "developer web/**")
	d.click(d.get(tabs+"policies"), "Remove v*").has("Remove the protection rule")

	d.submit(d.get("/ui/protect/lift?repository=web/**&project=web&name=v*").form("lift")).has("Removed", "No protected tags")
	d.submit(d.get(tabs+"settings").form("save-project", "visibility", "public")).has("Saved", "no limit")
	d.get(tabs + "members").has("web/public")

	d.submit(d.get(tabs+"settings/delete").form("delete", "confirm", "wrong")).wantStatus(http.StatusBadRequest)
	d.submit(d.get(tabs+"settings/delete").form("delete", "confirm", "web")).has("Deleted the project")
	d.get(tabs + "members").wantStatus(http.StatusNotFound)
}

func TestRejectedFormNamesTheInvalidField(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	invalid := d.get(newProjectPath).form("create-project", "name", "web", "description", strings.Repeat("x", 300))
	d.submit(invalid).wantStatus(http.StatusBadRequest).has("expected one line", "Check these fields: Description")
}

func TestAResubmittedFormDoesNotRevertAnotherChange(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "one", "v1")
	const settings = projectsPath + "shop/settings"
	d.submit(d.get(settings).form("save-project", "visibility", "public"))
	outdated := d.get(settings).form("save-project", "description", "Payments")
	d.submit(d.get(settings).form("save-project", "visibility", "private"))
	d.submit(d.submit(outdated).wantStatus(http.StatusConflict).form("save-project")).has("Saved")
	d.get(projectsPath + "shop").has("Private")
}

func TestAProjectWithAPublicRepositoryIsNotPrivate(t *testing.T) {
	for pattern, want := range map[string]string{"shop/*": "Partly public", "shop/app": "Partly public", "shopping/*": "Private"} {
		d := newActionFixture(t)
		d.plain("shop/app", "one", "v1")
		d.grant(policy.Anonymous, "viewer", pattern)
		d.get(projectsPath + "shop").has(want)
		d.submit(d.get(projectsPath+"shop/settings").form("save-project", "description", "x")).has("Saved", want)
		if want != "Private" {
			d.get(home).has(want)
		}
	}
}

func TestAProjectsProtectionWarnsIfItMatchesNoRepository(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "one", "v1")
	p := d.get("/ui/protect?repository=shop/**&project=shop")
	d.submit(p.form("protect", "tags", "v*", "repositories", "shop/app/**")).has("match no repository now: shop/app/**")
	d.submit(p.form("protect", "tags", "v*", "repositories", "shop/app")).lacks("warning")
}
