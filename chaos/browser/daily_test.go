package browser

import (
	"encoding/csv"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// TestDailyWorkInABrowser does the everyday tasks of a developer, a project admin and an operator. With BRIEF=1 it omits axe-core.
func TestDailyWorkInABrowser(t *testing.T) {
	t.Parallel()
	s := newConsoleCluster(t)
	for _, command := range []string{
		"project create prod", "project member add prod user:ben --role developer", "project member add shop user:carla --role admin",
		"repo update shop/search --description Catalogue", "user create frida",
	} {
		s.Nodes[0].MustCLI(strings.Fields(command)...)
	}
	c, appearances := newChromium(t, s.certificate), harness.FullOrBrief([]appearance{{}, {dark: true, narrow: true}}, nil)
	scene := func(name, user, language string, play func(*consoleUser)) {
		t.Run(name, func(t *testing.T) {
			u := c.newUser(t, s.base, browserProfile{appearances: appearances, language: language})
			u.open("/ui/login")
			u.logIn(harness.User(user))
			play(u)
		})
	}
	scene("a developer tags and copies", "ben", "en", s.tagsAndCopies)
	scene("a project admin adds a member and exports", "carla", "en", s.completesAndExports)
	scene("sizes agree with the CLI", "ann", "en", s.comparesSizes)
	scene("pages in Chinese", "ann", "zh-CN", func(u *consoleUser) {
		u.checkLinkedPages([]consolePage{
			{name: "my-access", path: "/ui/projects/shop/access"}, {name: "storage", path: "/ui/storage"}, {name: "audit", path: "/ui/admin/audit"},
		}, func(string) bool { return false })
	})
}

func (s *consoleCluster) tagsAndCopies(u *consoleUser) {
	u.search("catalog", "base")
	u.follow("shop/search")
	if got := u.copyText("#pull-newest"); got != "docker pull "+s.BalancerAddr+"/shop/search:latest" {
		u.t.Errorf("the page starts with the command %q", got)
	}
	u.checkPage("repository")

	u.open("/ui/image?repository=" + shopRepo + "&reference=dev-42")
	u.follow("Add tag")
	u.fill("New tag", "dev-41")
	u.submit()
	u.expectText("already points to another image")
	u.checkPage("add-tag-overwrite")
	u.press("[name=overwrite]")
	u.submitForm("#add-tag")
	u.expectText("Added the tag", s.pushed.Digests[shopRepo+":dev-42"])
	u.checkPage("tag-added")

	u.follow("Copy to project")
	u.checkPage("copy")
	u.submitForm("#copy-image", "project", "prod")
	_, err := s.client.WithAuth(harness.User("ben").BasicAuth()).PullImage(u.t.Context(), "prod/checkout", "dev-41")
	harness.Must(u.t, err)

	u.follow("Copy to project")
	u.fill("Target project", "shop")
	u.fill("Tag", "prod-1")
	u.submit()
	u.expectText("signature policy signed")
	u.checkPage("copy-denied")
	u.follow("See your role")
	u.expectText("developer", "user:carla", "releases", "signed", "sound", "builds", "20.0 MiB")
	u.checkPage("my-access")
	u.allowStatuses(http.StatusUnprocessableEntity, http.StatusForbidden)
}

func (s *consoleCluster) completesAndExports(u *consoleUser) {
	u.open("/ui/projects/shop/members/edit")
	u.fill("Name", "FR")
	u.until("an htpasswd user and a local user", `[...document.activeElement.list.options].map(o => o.value).join() === "fred,frida"`)
	u.checkPage("member-completed")
	u.submitForm("#save-member", "name", "fred")

	u.open("/ui/projects/shop/webhooks/new")
	u.press("Vulnerabilities found")
	u.checkPage("webhook-events")

	u.open("/ui/projects/shop/audit")
	u.checkPage("audit")
	u.fill("Action", "Tag push")
	u.submitForm("#filter", "repository", "nightly")
	folder := u.t.TempDir()
	harness.Must(u.t, u.devtools("Browser.setDownloadBehavior", fields{"behavior": "allow", "downloadPath": folder}, nil))
	u.press("Export CSV")
	harness.Eventually(u.t, pageTimeout, "the header and all 120 pushes", func() error {
		files, _ := filepath.Glob(filepath.Join(folder, "audit-shop-*.csv"))
		content, readErr := os.ReadFile(strings.Join(files, ""))
		rows, err := csv.NewReader(strings.NewReader(string(content))).ReadAll()
		if len(rows) != 121 {
			return errors.Join(readErr, err, fmt.Errorf("got %d rows", len(rows)))
		}
		return nil
	})
}

// comparesSizes overwrites a tag nine times and fills the trash. It then compares the page with du, usage and gc status.
func (s *consoleCluster) comparesSizes(u *consoleUser) {
	const repo = "prod/worker"
	t, n, ann := u.t, s.Nodes[0], s.client.WithAuth(harness.User("ann").BasicAuth())
	for i := range 10 {
		s.image(ann, repo, "latest", "amd64", fmt.Sprint("build-", i), nil)
	}
	n.MustCLI("manifest", "delete", repo+"@"+s.image(ann, repo, "deleted", "amd64", "deleted", nil).Digest, "--yes")
	s.blob(ann, repo, harness.MediaLayer, harness.RandomBytes("unfinished", 70_000))
	cli := func(into proto.Message, args ...string) {
		harness.Must(t, protojson.Unmarshal([]byte(n.MustCLI(append(args, "-o", "json")...)), into))
	}
	expect := func(label string, sizes ...int64) {
		t.Helper()
		for _, size := range sizes {
			label += " " + units.Bytes(size)
		}
		if !strings.Contains(strings.Join(strings.Fields(u.text()), " "), label) {
			t.Errorf("%s does not show %q", u.location(), label)
		}
	}
	du, usage, gc := &adminv1.MeasureSpaceResponse{}, &adminv1.GetUsageResponse{}, &adminv1.GetCollectionResponse{}
	expectDu := func(pattern string) {
		cli(du, "du", pattern)
		expect("Images, tagged or not", du.GetTotal().GetSize())
		expect("In the trash", du.GetTotal().GetTrash())
		for _, row := range du.GetRows() {
			expect(strings.TrimSuffix(row.GetName(), " (untagged)"), row.GetSize(), row.GetShared(), row.GetHeld(), row.GetFrees())
		}
	}

	u.follow("#to-storage")
	expectDu("**")
	cli(usage, "usage", "--days", "1")
	used := usage.GetDays()[0].GetUsed()
	expect("pontoon usage and quotas", used, used-du.GetTotal().GetSize())
	cli(gc, "gc", "status")
	held := map[string]int64{}
	for _, h := range gc.GetHolds() {
		held[h.GetBy()] = h.GetBytes()
	}
	expect("Untagged images", held["untagged"])
	expect("shared with untagged images", du.GetTotal().GetTrash())
	expect("shared with untagged images", held["trash"])
	expect("Layers without an image", held["grace"])
	u.checkPage("storage")

	u.follow("prod")
	expectDu("prod/**")
	cli(usage, "usage", "prod", "--days", "1")
	expect("pontoon usage and quotas " + units.Bytes(usage.GetDays()[0].GetUsed()) + " The same")
	u.checkPage("storage-project")

	u.follow(repo)
	expectDu(repo)
	total, tagged := du.GetTotal(), du.GetRows()[1]
	expect("only untagged images", total.GetSize()-tagged.GetSize())
	unused := total.GetTrash() + 70_000
	expect("Repository page", total.GetSize()+unused, unused)
	u.expectText("When a tag is overwritten")
	u.checkPage("storage-repository")
}
