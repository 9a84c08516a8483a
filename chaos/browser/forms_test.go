package browser

import (
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// expectStatus fails the test unless a manifest request of the account gets the status.
func (s *consoleCluster) expectStatus(u *consoleUser, who harness.Account, status int, method, repo, tag string) {
	u.t.Helper()
	harness.Must(u.t, s.client.WithAuth(who.BasicAuth()).Check(u.t.Context(), status, method, "/v2/"+repo+"/manifests/"+tag))
}

// makesAToken creates a token, checks that the browser's history does not show it again, logs in with it, and revokes it.
func (s *consoleCluster) makesAToken(u *consoleUser) {
	u.open("/ui/tokens")
	u.logIn(harness.User("ben"))
	u.fill("[name=description]", "laptop")
	u.follow("#create-token")
	u.checkPage("token-made")
	token := harness.Account{Name: "ben", Password: u.copyText("#secret")}
	s.expectStatus(u, token, http.StatusOK, http.MethodGet, shopRepo, "latest")
	u.follow("Done")
	u.post("/back", fields{})
	if strings.Contains(u.value("document.documentElement.outerHTML"), token.Password) {
		u.t.Error("the button Back shows the secret again")
	}

	u.open("/ui/tokens")
	u.follow("Log out")
	u.open("/ui/tokens")
	u.logIn(token)
	u.follow("Revoke")
	u.follow("#revoke")
	s.expectStatus(u, token, http.StatusUnauthorized, http.MethodGet, shopRepo, "latest")
	u.control("[name=password]") // the session has ended with its token
}

func (s *consoleCluster) protectsAndFreezes(u *consoleUser) {
	const repo = "shop/search"
	ann := harness.User("ann")
	u.open("/ui/image?repository=" + repo + "&reference=latest")
	u.logIn(ann)
	u.follow("#to-protect")
	u.fill("[name=name]", "current")
	u.follow("#protect")
	s.expectStatus(u, ann, http.StatusForbidden, http.MethodDelete, repo, "latest")
	u.follow("Remove current")
	u.follow("#lift")

	u.open("/ui/repositories/" + repo)
	u.follow("Freeze")
	u.fill("[name=reason]", "an audit")
	u.follow("#freeze")
	u.checkPage("frozen")
	s.expectStatus(u, ann, http.StatusForbidden, http.MethodDelete, repo, "latest")
	u.follow("Unfreeze")
	s.expectStatus(u, ann, http.StatusAccepted, http.MethodDelete, repo, "latest")
}

// runsRetention runs retention, undoes the run, and previews another rule.
func (s *consoleCluster) runsRetention(u *consoleUser) {
	const repo = "shop/nightly"
	ann := harness.User("ann")
	u.open("/ui/retention?repositories=shop/**")
	u.logIn(ann)
	u.follow("[href^='/ui/retention/plan']")
	u.follow("#run-plan")
	u.checkPage("retention-run")
	s.expectStatus(u, ann, http.StatusNotFound, http.MethodGet, repo, "build-009")
	s.expectStatus(u, ann, http.StatusOK, http.MethodGet, repo, "build-010")
	u.follow("Undo")
	u.follow("#undo")
	s.expectStatus(u, ann, http.StatusOK, http.MethodGet, repo, "build-009")

	u.open("/ui/retention/rule?repositories=shop/**")
	u.fill("[name=name]", "dev")
	u.fill("[name=tags]", "dev-*")
	u.fill("[name=after]", "7")
	u.follow("#preview")
	u.checkPage("retention-preview")
	u.follow("#save")
	u.expectText("dev-*")
}

// tidiesARepository writes a README, deletes several tags at once and restores them, and looks up why a deletion was denied.
func (s *consoleCluster) tidiesARepository(u *consoleUser) {
	ann := harness.User("ann")
	u.open("/ui/readme?repository=" + shopRepo)
	u.logIn(ann)
	u.follow("#edit-readme")
	readme := "# Checkout\n\nThe **checkout** service. See [the guide](https://example.com/guide).\n\n## Run\n\n    docker run checkout\n\n" +
		"| port | use |\n|---|---|\n| 8080 | HTTP |\n\n" + planted + " [link](javascript:alert(1))\n"
	u.submitForm("#save-readme", "description", "Takes orders "+planted, "readme", strings.ReplaceAll(readme, "\n", keyEnter))
	u.expectText("docker run checkout", planted)
	u.checkPage("readme-written")

	u.open("/ui/repositories/" + shopRepo)
	u.checkPage("tags-described")
	u.press("[name=tag][value=dev-41]")
	u.press("[name=tag][value=dev-42]")
	u.follow("#delete-selected")
	u.checkPage("delete-tags")
	u.follow("#delete")
	s.expectStatus(u, ann, http.StatusNotFound, http.MethodGet, shopRepo, "dev-41")
	u.checkPage("tags-deleted")
	u.follow("#undo")
	s.expectStatus(u, ann, http.StatusOK, http.MethodGet, shopRepo, "dev-42")

	s.expectStatus(u, ann, http.StatusForbidden, http.MethodDelete, shopRepo, "v1.4.0")
	u.follow("Denials")
	u.expectText("v1.4.0", "releases")
	u.checkPage("denials-listed")
}
