package browser

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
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
	if got := u.copyText("#pull-suggested"); got != "docker pull "+s.BalancerAddr+"/shop/search:latest" {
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

// sizeReport has the JSON fields of du, usage and gc status.
type sizeReport struct {
	Total             sizeRow
	Rows, Days, Holds []sizeRow
}

type sizeRow struct {
	Name, By                                      string
	Size, Shared, Held, Frees, Trash, Used, Bytes int64 `json:",string"`
}

func sizeText(n int64) string {
	switch {
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprint(n, " B")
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
	n.MustCLI("freeze", "delete", "odd/**") // gc status omits the untagged images of a frozen repository
	cli := func(args ...string) (report sizeReport) {
		harness.Must(t, json.Unmarshal([]byte(n.MustCLI(append(args, "-o", "json")...)), &report))
		return report
	}
	expect := func(label string, sizes ...int64) {
		t.Helper()
		for _, size := range sizes {
			label += " " + sizeText(size)
		}
		if !strings.Contains(strings.Join(strings.Fields(u.text()), " "), label) {
			t.Errorf("%s does not show %q", u.location(), label)
		}
	}
	var du sizeReport
	expectDu := func(pattern string) {
		du = cli("du", pattern)
		expect("In the trash", du.Total.Trash)
		for _, row := range du.Rows {
			expect(strings.TrimSuffix(row.Name, " (untagged)"), row.Size, row.Shared, row.Held+row.Frees)
		}
	}

	u.follow("#to-storage")
	expectDu("**")
	gc := cli("gc", "status")
	held := map[string]int64{}
	for _, h := range gc.Holds {
		held[h.By] = h.Bytes
	}
	expect("Tagged", du.Total.Size-held["untagged"])
	expect("Untagged", held["untagged"])
	expect("In the trash", held["trash"])
	// A layer that was uploaded twice leaves a copy that is marked for deletion. The deletion delay or a backup then holds it.
	pending := held["grace"] + held["delay"] + held["backup"]
	expect("Awaiting deletion", pending)
	expect("Total:", du.Total.Size+du.Total.Trash+pending)
	u.expectText("Storage by day")
	expect("Layers without an image", held["grace"])
	u.checkPage("storage")

	u.follow("prod")
	expectDu("prod/**")
	expect("In use", cli("usage", "prod", "--days", "1").Days[0].Used)
	expect("Total:", du.Total.Size+du.Total.Trash)
	u.checkPage("storage-project")

	u.follow(repo)
	expectDu(repo)
	total, tagged := du.Total, du.Rows[1]
	expect("Tagged", tagged.Size)
	expect("Untagged", total.Size-tagged.Size)
	u.checkPage("storage-repository")

	u.follow("#offer-rule")
	u.expectText("overwritten-images", "A running image may be neither")
	u.checkPage("storage-rule")
}
