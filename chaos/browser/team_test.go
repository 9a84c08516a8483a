package browser

import (
	"net/http"
	"os"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// team is a project that its lead sets up in the browser. All teams use the same names for their robot, rules, signer and webhook.
type team struct {
	project string
	lead    harness.Account
	signer  harness.Signer
	// other is a team that was set up earlier, or nil.
	other *team
}

// tab follows the link to a tab of the team's project.
func (m *team) tab(u *consoleUser, name string) {
	u.t.Helper()
	u.follow("[href='/ui/projects/" + m.project + "/" + name + "']")
}

// setsUpAProject does a team's first tasks as a user who is no admin, without the CLI, and checks the effect of each.
func (s *consoleCluster) setsUpAProject(u *consoleUser, m *team) {
	t, repo := u.t, m.project+"/api"
	u.open("/ui/")
	u.logIn(m.lead)
	u.follow("#new-project")
	u.checkPage("new-project")
	u.submitForm("#create-project", "name", m.project, "description", "Services of the "+m.project+" team")
	u.checkPage("project-new")

	m.tab(u, "members")
	u.follow("#add-member")
	u.submitForm("#save-member", "name", "fred")
	u.follow("#add-member")
	u.choose("kind", "group")
	u.choose("role", "viewer")
	u.submitForm("#save-member", "name", "reviewers")

	m.tab(u, "robots")
	u.follow("#new-robot")
	u.submitForm("#create-robot", "name", "ci")
	robot := s.client.WithAuth(harness.Account{Name: m.project + "/ci", Password: u.copyText("#secret")}.BasicAuth())
	u.open("/ui/projects/" + m.project)

	receiver := fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	m.setsRules(u, receiver.URL+"/deploy")

	release := robot.PushTiny(t, repo, "v1")
	receiver.WaitFor(t, "/deploy", repo)
	s.client.WithAuth(harness.User("fred").BasicAuth()).PushTiny(t, repo, "dev-1")
	next := robot.PushTiny(t, repo, "dev-2")
	s.expectStatus(u, harness.User("dan"), http.StatusOK, http.MethodGet, repo, "v1") // a member of the group
	denied := func(tag string, image harness.TinyImage) {
		t.Helper()
		_, err := robot.Expect(t.Context(), http.StatusForbidden, http.MethodPut, "/v2/"+repo+"/manifests/"+tag, http.Header{"Content-Type": {harness.MediaManifest}}, image.Manifest)
		harness.Must(t, err)
	}
	denied("v1", next)
	if m.other != nil {
		m.other.signer.Sign(t, robot, repo, harness.DigestOf(next.Manifest))
	}
	denied("prod-1", next)
	m.signer.Sign(t, robot, repo, harness.DigestOf(release.Manifest))
	harness.Must(t, robot.PutManifest(t.Context(), repo, "prod-1", harness.MediaManifest, release.Manifest))

	u.open("/ui/projects/" + m.project + "/retention")
	u.follow("[href^='/ui/retention/plan']")
	u.follow("#run-plan")
	s.expectStatus(u, m.lead, http.StatusNotFound, http.MethodGet, repo, "dev-1")
	s.expectStatus(u, m.lead, http.StatusOK, http.MethodGet, repo, "dev-2")

	u.open("/ui/projects/" + m.project + "/audit")
	u.choose("outcome", "refused")
	u.follow("#filter")
	u.expectText("robot:"+m.project+"/ci", repo+":v1", "releases", repo+":prod-1", "signed")
	u.checkPage("project-audit-denied")
	if m.other != nil {
		s.expectStatus(u, m.lead, http.StatusForbidden, http.MethodGet, m.other.project+"/api", "v1")
		if u.open("/ui/projects/" + m.other.project + "/audit"); u.status() != http.StatusNotFound {
			t.Errorf("the other team's audit log responded with %d", u.status())
		}
		u.allowStatuses(http.StatusNotFound)
	}
	if len(u.appearances) > 0 { // the pages of existing entries, such as a member's, are reachable only now
		u.checkLinkedPages([]consolePage{{name: "project-team", path: "/ui/projects/" + m.project}}, func(route string) bool { return strings.HasPrefix(route, "project/") })
	}
}

// setsRules adds retention, immutable tags, a signature policy and a webhook.
func (m *team) setsRules(u *consoleUser, receiver string) {
	m.tab(u, "retention")
	u.follow("#new-rule")
	u.submitForm("#preview", "name", "dev", "tags", "dev-*", "newest", "1")
	u.follow("#save")
	u.follow("#edit-schedule")
	u.submitForm("#save-schedule", "schedule", "@weekly")

	m.tab(u, "policies")
	u.follow("#new-protection")
	u.submitForm("#protect", "tags", "v*", "name", "releases")
	key, err := os.ReadFile(m.signer.PublicKeyFile)
	harness.Must(u.t, err)
	u.open("/ui/projects/" + m.project + "/policies")
	u.follow("#new-signer")
	u.submitForm("#save-signer", "name", "release", "key", strings.ReplaceAll(string(key), "\n", keyEnter))
	u.follow("#new-signature-rule")
	u.submitForm("#save-signature-rule", "name", "signed", "tags", "prod-*")

	m.tab(u, "webhooks")
	u.follow("#new-webhook")
	u.submitForm("#save-webhook", "name", "deploy", "url", receiver)
}
