package browser

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var manualImages = flag.String("browser.images", "", "the folder that gets the manual's screenshots; empty: they are discarded")

// TestTheManualsScreenshotsHaveContent takes the pictures of deploy/docs/images, each once its page shows the expected text.
//
//test:browser
//test:screenshots
func TestTheManualsScreenshotsHaveContent(t *testing.T) {
	d := startSampleDemo(t)
	d.addIntegrations()
	d.addUnusedLayers()
	d.addActivity()
	folder := cmp.Or(*manualImages, t.TempDir())
	c := newChromium(t, harness.NewCA(t).Cert)
	for _, page := range []struct{ name, user, path, text string }{
		{"audit", "lead", "/ui/projects/shop/audit?action=push", "shop/api"},
		{"security", "lead", "/ui/security", "CVE-2024-3094"},
		{"package-search", "lead", "/ui/security/packages?name=log4j", "2.14.1"},
		{"image-packages", "lead", "/ui/packages?repository=shop/api&reference=v1.2.0", "axios"},
		{"denials", "developer", "/ui/denials", "v1.2.0"},
		{"my-access", "developer", "/ui/projects/shop/access", "user:lead"},
		{"copy", "lead", "/ui/copy?repository=shop/api&tag=v1.2.0&digest=" + harness.DigestOf(d.index("v1.2.0")), "Target project"},
		{"storage", "admin", "/ui/storage", "Awaiting deletion"},
		{"members", "lead", "/ui/projects/shop/members", "maria"},
		{"offboarding", "admin", "/ui/admin/users/state?name=lead", "shop/releases"},
		{"robots", "lead", "/ui/projects/shop/robots", "deploy"},
		{"retention", "lead", "/ui/projects/shop/retention", "dev-*"},
		{"replication", "lead", "/ui/projects/shop/replication", "releases"},
		{"users", "admin", "/ui/admin/users", "Maria Silva"},
		{"cache", "admin", "/ui/admin/caches", "library/*"},
		{"webhooks", "lead", "/ui/projects/shop/webhooks", "deploy"},
		{"console", "lead", "/ui/repositories/shop/api", "v1.2.0"},
		{"repository", "lead", "/ui/repositories/shop/web", "v2.0.0"},
		{"image", "lead", "/ui/image?repository=shop/api&reference=v1.2.0", "arm64"},
		{"cluster", "admin", "/ui/cluster", "3 of 3"},
	} {
		u := c.newUser(t, d.url, browserProfile{})
		u.open("/ui/login")
		u.logIn(d.accounts[page.user])
		harness.Eventually(t, pageTimeout, page.path+" to show "+page.text, func() error {
			u.open(page.path)
			if text := u.text(); u.status() != http.StatusOK || !strings.Contains(text, page.text) {
				return errors.New(text)
			}
			return nil
		})
		u.savePicture(filepath.Join(folder, page.name+".png"))
	}
	u := c.newUser(t, d.url, browserProfile{})
	u.open("/ui/account/totp")
	u.logIn(d.accounts["developer"])
	u.submitForm("#begin-totp", "current", d.accounts["developer"].Password)
	u.expectText("Setup key")
	u.savePicture(filepath.Join(folder, "second-factor.png"))
}

// savePicture saves the top of the page, in a font that does not depend on the system's default.
func (u *consoleUser) savePicture(file string) {
	u.t.Helper()
	var clip fields
	harness.Must(u.t, u.evaluate(&clip, `document.body.style.fontFamily = "Roboto, sans-serif";
		const ends = [...document.querySelector("main").children].map(e => e.getBoundingClientRect().bottom + 16);
		return {x: 0, y: 0, width: innerWidth, height: Math.min(Math.max(...ends), 1040), scale: 1}`))
	var shot struct{ Data []byte }
	harness.Must(u.t, u.devtools("Page.captureScreenshot", fields{"clip": clip, "captureBeyondViewport": true}, &shot))
	harness.Must(u.t, os.WriteFile(file, shot.Data, 0o644))
}

// sampleDemo is the cluster of pontoon demo --sample.
type sampleDemo struct {
	t           *testing.T
	url, config string // of the first node
	accounts    map[string]harness.Account
}

// startSampleDemo runs the demo, and restarts its nodes with the settings that it lacks: backups and egress to loopback.
func startSampleDemo(t *testing.T) *sampleDemo {
	t.Helper()
	logs := harness.LogDir(t)
	demo := harness.StartProcess(t, logs, "demo", nil, harness.Binary(t), "demo", "--sample", "--keep", "--addr", "127.0.0.1:0")
	var printed string
	harness.Eventually(t, 3*time.Minute, "the demo to print its commands", func() error {
		content, err := os.ReadFile(demo.Log.Name())
		printed = string(content)
		if !strings.Contains(printed, "then push again") {
			return errors.Join(err, fmt.Errorf("it has printed:\n%s", printed))
		}
		return nil
	})
	d := &sampleDemo{t: t, accounts: map[string]harness.Account{}}
	d.config = regexp.MustCompile(`status --config (\S+)`).FindStringSubmatch(printed)[1]
	dir := filepath.Dir(d.config)
	t.Cleanup(func() { harness.Must(t, os.RemoveAll(dir)) })
	for _, login := range regexp.MustCompile(`(?m)^  (admin|lead|developer|shop/ci) +(\S+)`).FindAllStringSubmatch(printed, -1) {
		d.accounts[login[1]] = harness.Account{Name: login[1], Password: login[2]}
	}
	first, err := os.ReadFile(d.config)
	harness.Must(t, err)
	d.url = "http://" + regexp.MustCompile(`http:\s+addr: (\S+)`).FindStringSubmatch(string(first))[1]

	settings := harness.LoopbackProxyConfig + fmt.Sprintf("backup: {enabled: true, directory: %q}\n", t.TempDir())
	harness.Must(t, demo.Terminate(time.Minute))
	for _, name := range []string{"node1", "node2", "node3"} {
		file := filepath.Join(dir, name+".yml")
		config, err := os.ReadFile(file)
		harness.Must(t, err)
		harness.ReplaceFile(t, file, string(config)+settings)
		harness.StartProcess(t, logs, name, nil, harness.Binary(t), "serve", "--config", file)
	}
	harness.Eventually(t, time.Minute, "the cluster to restart", func() error {
		return harness.NewClient(d.url).Check(t.Context(), http.StatusOK, http.MethodGet, "/readyz")
	})
	return d
}

// index returns the image index of a tag of shop/api.
func (d *sampleDemo) index(tag string) []byte {
	accept := http.Header{"Accept": {harness.MediaIndex}}
	res, err := d.client("shop/ci").Expect(d.t.Context(), http.StatusOK, http.MethodGet, "/v2/shop/api/manifests/"+tag, accept, nil)
	harness.Must(d.t, err)
	return res.Body
}

// run runs a pontoon command on the first node. command is split at spaces, and args follow unchanged.
func (d *sampleDemo) run(command string, args ...string) {
	d.t.Helper()
	cmd := exec.CommandContext(d.t.Context(), harness.Binary(d.t), "--config", d.config)
	cmd.Args = append(append(cmd.Args, strings.Fields(command)...), args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("pontoon %s: %v\n%s", command, err, out)
	}
}

func (d *sampleDemo) client(account string) *harness.Client {
	return harness.NewClient(d.url).WithAuth(d.accounts[account].BasicAuth())
}

// addIntegrations adds webhooks, replication rules and a pull-through cache, with local servers at their other ends.
func (d *sampleDemo) addIntegrations() {
	t := d.t
	receiver := fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	d.runAs("lead", "webhook create shop/deploy --action tag.push", receiver.URL+"/deploy")
	d.run("webhook create shop/slack --format slack --action tag.push,finding.new", receiver.URL+"/slack")

	remote := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s"}).Nodes[0]
	d.run("remote create shop/frankfurt", remote.URL())
	d.runAs("lead", "replication create shop/releases shop/** shop/frankfurt: --tag v*")
	d.run("remote create hub", remote.URL())
	d.run("cache create hub --remote hub --allow library/* --size 200GiB")
	for _, repo := range []string{"library/alpine", "library/nginx", "library/postgres"} {
		harness.NewImageSet(t).PushImage(harness.NewClient(remote.URL()), repo, "latest", repo)
		d.pull("admin", "hub/"+repo, "latest")
	}
}

// pull pulls an image a few times.
func (d *sampleDemo) pull(account, repo, tag string) {
	for range 4 {
		_, err := d.client(account).PullImage(d.t.Context(), repo, tag)
		harness.Must(d.t, err)
	}
}

// addUnusedLayers fills the parts of the Storage page that no tag needs.
func (d *sampleDemo) addUnusedLayers() {
	const repo = "demo/nightly"
	admin, images := d.client("admin"), harness.NewImageSet(d.t)
	for i := range 16 {
		image := images.PushImage(admin, repo, "latest", fmt.Sprint("build-", i))
		if i < 4 {
			d.run("manifest delete --yes", repo+"@"+image.Digest)
		}
	}
	harness.Must(d.t, admin.PushBlob(d.t.Context(), repo, harness.RandomBytes("unfinished", 700_000)))
}

// addActivity adds members, rules, pushes, pulls and denied requests to the project shop, and takes a backup.
func (d *sampleDemo) addActivity() {
	t := d.t
	d.run("user create maria --full-name", "Maria Silva")
	d.run("project member add shop user:maria --role maintainer")
	d.run("project member add shop group:support --role viewer")
	d.run("robot create deploy --project shop --role viewer --description", "Pulls to production")
	rules := filepath.Join(t.TempDir(), "retention.yml")
	harness.ReplaceFile(t, rules, `rules:
  - {name: releases, repositories: shop/**, tags: v*, keep: {newest: 10, pulled: 90d}}
  - {name: development, repositories: shop/**, tags: dev-*, keep: {newest: 3}, delete: {after: 14d}}
`)
	d.run("retention update --project shop --yes", rules)

	developer, unsigned := d.client("developer"), d.index("dev-checkout")
	push := func(tag string, status int) {
		header := http.Header{"Content-Type": {harness.MediaIndex}}
		_, err := developer.Expect(t.Context(), status, http.MethodPut, "/v2/shop/api/manifests/"+tag, header, unsigned)
		harness.Must(t, err)
	}
	d.pull("shop/ci", "shop/api", "v1.2.0")
	d.pull("shop/ci", "shop/web", "v2.0.0")
	push("staging", http.StatusCreated)
	push("v1.2.0", http.StatusForbidden)
	push("v1.3.0", http.StatusForbidden)
	d.run("backup save")
}
