package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestLinksAndColumnsFollowPermissions(t *testing.T) {
	pages := []string{"/ui/projects/shop", shopApp.URL(), shopApp.HistoryURL("v1"), shopApp.ImageURL("v1")}
	for role, want := range map[string]string{
		"auditor":    "retention",
		"viewer":     "image",
		"developer":  "image restore",
		"maintainer": "image restore delete",
		"admin":      "image restore delete retention protect freeze",
	} {
		t.Run(role, func(t *testing.T) {
			s := imageFixtureOn(t, newLoginHarness)
			s.plain("shop/app", "a", "v1")
			s.plain("shop/app", "b", "v1")
			s.grant("user:ann", role, "shop/**")
			s.logIn("ann")
			var all string
			for _, page := range pages {
				p := s.get(page)
				if refused := role == "auditor" && page == pages[3]; (p.status == http.StatusOK) == refused {
					t.Errorf("%s: got %d", page, p.status)
				} else if !refused {
					all += p.body
				}
			}
			for _, target := range []string{"image", "restore", "delete", "retention", "protect", "freeze"} {
				if got := strings.Contains(all, `href="/ui/`+target+"?"); got != strings.Contains(want, target) {
					t.Errorf("a link to %s: got %v", target, got)
				}
			}
			if got := strings.Contains(all, "docker pull"); got != (role != "auditor") {
				t.Errorf("a pull command: got %v", got)
			}
		})
	}
}

func TestUnreadableRepositoriesAreHidden(t *testing.T) {
	s := imageFixtureOn(t, newLoginHarness)
	s.plain("shop/app", "a", "v1")
	s.plain("bank/core", "b", "v7") // shares a layer with shop/app
	if p := s.get("/ui/"); p.url != loginPath {
		t.Errorf("who may see nothing ends at %s", p.url)
	}

	s.grant("anonymous", "viewer", "shop/**")
	s.get("/ui/").lists("shop")
	for _, page := range []string{"/ui/?q=o", shopApp.ImageURL("v1")} {
		p := s.get(page)
		p.has("shop/app")
		p.lacks("bank")
	}
	s.get("/ui/projects/bank").has("project bank does not exist", "Log in to see more")
	if p := s.get("/ui/repositories/bank/core"); !strings.HasPrefix(p.url, loginPath+"?next=") {
		t.Errorf("a stranger ends at %s", p.url)
	}
	s.logIn("ben").get("/ui/repositories/bank/core").lacksWithStatus(http.StatusForbidden, "v7")
	s.logIn("root").get(shopApp.ImageURL("v1")).has("bank/core:v7")
}

func TestDeleteIsOfferedOnlyForTagsThatTheVisitorCanDelete(t *testing.T) {
	s := imageFixtureOn(t, newLoginHarness)
	pinned, signed := s.plain("shop/app", "a", "pinned"), s.plain("shop/app", "b", "v1", "stays")
	signature := "sha256-" + signed.Digest.Encoded() + ".sig"
	s.plain("shop/app", "signature", signature)
	s.plain("shop/app", "c", "dev")
	s.command(&metav1.Command{Kind: &metav1.Command_SetPin{SetPin: &metav1.SetPin{Repository: "shop/app", Digest: packedDigest(pinned).Bytes(), Name: "prod", Ttl: int64(time.Hour)}}})
	s.logIn("root")
	var revision uint64
	s.must(s.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		revision = v.Access().Rules().Policy().GetRevision()
		return nil
	}))
	s.harness.command(`apply_policy {revision: %d sections: "protect" policy {
		protections {name: "releases" repositories: "shop/**" tags: "v*" delete: "nobody"}
		protections {name: "unmoved" repositories: "shop/**" tags: "stays" move: "nobody"}}}`, revision)

	list := s.get(shopApp.URL() + "?attached=1")
	for tag, cause := range map[string]string{"dev": "", "stays": "", "v1": "protected by rule releases", signature: "holds signatures", "pinned": "is pinned by"} {
		image := s.get(shopApp.ImageURL(tag))
		if offered := cause == ""; (list.linkOf("Delete "+tag) != "") != offered || (image.linkOf("Delete tag") != "") != offered {
			t.Errorf("%s: expected Delete to be offered: %v", tag, offered)
		}
		list.has(cause)
		image.has(cause)
	}
}

func TestLibraryChartsRequireAccessToTopLevelRepositories(t *testing.T) {
	s := imageFixtureOn(t, newLoginHarness)
	s.plain("library/go", "a", "v1")
	s.plain("secret", "b", "v1")
	s.grant("user:ann", "viewer", "library/**")
	p := s.logIn("ann").get("/ui/projects/library")
	p.lists("library/go")
	p.lacks("Storage by day")
	s.logIn("root").get("/ui/projects/library").has("Storage by day")
}
