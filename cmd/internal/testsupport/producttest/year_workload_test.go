package producttest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// teamDays is the number of days after which a team is replaced, with its project, users and robots.
const teamDays = 6

// restTime includes a run of the jobs that work once a minute.
const restTime = 70 * time.Second

// yearWorkload uses a registry whose live content has a constant size. It never uses a name twice.
type yearWorkload struct {
	*driver
	t    *testing.T
	peer *site.Site
}

// openYear starts a site with a replica and a scanner. The settings are added to these.
func openYear(t *testing.T, settings map[string]string) *yearWorkload {
	config := site.Config{Scanner: true, Issuer: model.Issuer, Settings: map[string]string{
		"replica.filesystem.rootdirectory": "$dir/replica", "backup.enabled": "true", "console.enabled": "true",
		"projects.personal": "true", "anomaly.enabled": "true", "cluster.log.size": "1MiB", "gc.untagged": "true",
		"replica.maxdelete": "100",
	}}
	maps.Copy(config.Settings, settings)
	world, err := site.Open(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	y := &yearWorkload{driver: newDriver(world), t: t}
	t.Cleanup(func() { y.check(world.Close()) })
	world.Scanner.ReportNew()
	y.peer, err = world.Peer(t.Context())
	y.check(err)
	y.send(model.Op{Kind: "create-remote", Name: "peer", Subject: site.Admin})
	y.send(model.Op{Kind: "set-signature-rule", Repo: "prod/**", Tag: "v*", Name: model.SigningKeys[0]})
	y.writeRetention("prod.yml", "prod")
	y.run(y.file("setup.txt"), 0)
	return y
}

func (y *yearWorkload) check(err error) {
	y.t.Helper()
	if err != nil {
		y.t.Fatalf("%s: %v", time.Now().Format(time.DateTime), err)
	}
}

func (y *yearWorkload) callAs(client *site.Client, op model.Op) *call {
	return &call{Op: op, driver: y.driver, site: y.world.Main, client: client}
}

func (y *yearWorkload) send(op model.Op) { y.sendAs(y.world.Main.As(site.Admin), op) }

func (y *yearWorkload) sendAs(client *site.Client, op model.Op) {
	if _, err := y.executors[op.Kind](y.t.Context(), y.callAs(client, op)); err != nil {
		y.t.Errorf("%s: %v", op, err)
	}
}

func (y *yearWorkload) file(name string) string {
	content, err := os.ReadFile(filepath.Join("testdata", "year", name))
	y.check(err)
	return string(content)
}

// expand replaces the variables of a file. $n is the day on which the team arrived.
func (y *yearWorkload) expand(text string, n int) string {
	values := map[string]string{"n": strconv.Itoa(n), "dir": y.world.Main.Dir, "receiver": y.world.Receiver.URL}
	return os.Expand(text, func(name string) string { return values[name] })
}

// run executes each line of a script as a command.
func (y *yearWorkload) run(script string, n int) {
	for line := range strings.Lines(y.expand(script, n)) {
		if err := y.callAs(y.world.Main.Operator(), model.Op{}).command(y.t.Context(), strings.TrimSpace(line)); err != nil {
			y.t.Error(err)
		}
	}
}

func (y *yearWorkload) writeRetention(file, project string) {
	rules := strings.ReplaceAll(y.file("retention.yml"), "$project", project)
	y.check(os.WriteFile(filepath.Join(y.world.Main.Dir, file), []byte(rules), 0o600))
}

// work does the work of teamDays days at once, and then leaves the background jobs some time.
func (y *yearWorkload) work(firstDay int) {
	for day := range teamDays {
		y.useRegistry(firstDay + day)
	}
	y.useCaches(firstDay)
	y.replaceTeam(firstDay)
	y.run(y.file("maintenance.txt"), firstDay)
	time.Sleep(restTime)
	y.world.Receiver.Take(func(site.Event) bool { return true })
	if y.t.Failed() {
		y.t.Fatalf("the workload failed on day %d", firstDay)
	}
}

// useRegistry makes the pushes, pulls and logins of one day.
func (y *yearWorkload) useRegistry(day int) {
	ctx, admin := y.t.Context(), y.callAs(y.world.Main.As(site.Admin), model.Op{Repo: "prod/app"})
	y.pushBuild(admin, fmt.Sprint("build-", day))
	_, err := admin.readManifest(ctx, http.MethodGet, "latest")
	y.check(err)
	_, err = admin.request(ctx, http.MethodPost, "/blobs/uploads/", nil, nil) // never completed
	y.check(err)
	_, err = admin.postForm(ctx, "/ui/login", "", url.Values{"user": {site.Admin}, "password": {site.Password}})
	y.check(err)
	y.send(model.Op{Kind: "sso-login", Name: "staff@example.com", From: "staff"})
}

// useCaches pulls a new image through a cache. A second cache denies the image, because it is too new.
func (y *yearWorkload) useCaches(day int) {
	ctx, n := y.t.Context(), strconv.Itoa(day)
	y.pushBuild(y.callAs(y.peer.As(site.Admin), model.Op{Repo: "library/base"}), "base-"+n)
	for _, path := range []string{"/manifests/latest", "/manifests/base-" + n, "/tags/list"} {
		cache := y.callAs(y.world.Main.As(site.Admin), model.Op{Repo: "hub/base"})
		_, err := cache.request(ctx, http.MethodGet, path, http.Header{"Accept": {indexType}}, nil)
		y.check(err)
	}
	described := y.callAs(y.world.Main.As(site.Admin), model.Op{Repo: "hub/tools"})
	y.pushBuild(y.callAs(y.peer.As(site.Admin), model.Op{Repo: "library/tools"}), "tools-"+n)
	_, err := described.request(ctx, http.MethodHead, "/manifests/tools-"+n, http.Header{"Accept": {indexType}}, nil) // never pulled
	y.check(err)
	aged := y.callAs(y.world.Main.As(site.Admin), model.Op{Repo: "aged/base"})
	_, err = aged.request(ctx, http.MethodHead, "/manifests/base-"+n, http.Header{"Accept": {indexType}}, nil)
	if outcomeOf(err) != model.Refused {
		y.t.Errorf("pull a new image through a cache with a minimum age: got %v, want a denial", err)
	}
}

func (y *yearWorkload) replaceTeam(day int) {
	n := strconv.Itoa(day)
	y.run("project create team$n", day)
	y.send(model.Op{Kind: "create-user", Name: "invited" + n, N: 60}) // never logs in
	y.send(model.Op{Kind: "create-user", Name: "local" + n, N: 60})
	y.send(model.Op{Kind: "use-link", Name: "local" + n, NewPassword: "a"})
	y.send(model.Op{Kind: "log-in", Name: "local" + n, Password: "a"})
	y.send(model.Op{Kind: "sso-login", Name: "sso" + n + "@example.com", From: n})
	y.run("project member add team$n user:local$n --role admin", day)
	lead := y.world.Main.Login("local"+n, passwordOf("a"))
	y.sendAs(lead, model.Op{Kind: "create-remote", Name: "team" + n + "/peer", Subject: site.Admin})
	y.send(model.Op{Kind: "set-signature-rule", Project: "team" + n, Repo: "team" + n + "/**", Tag: "build-*", Name: model.SigningKeys[0]})
	y.writeRetention("team.yml", "team"+n)
	objects := y.expand(y.file("platform.yml"), day)
	y.check(os.WriteFile(filepath.Join(y.world.Main.Dir, "platform.yml"), []byte(objects), 0o600))
	y.run(y.file("team-arrives.txt"), day)
	if day > 0 {
		y.send(model.Op{Kind: "delete-tag", Repo: "prod/app", Tag: fmt.Sprint("v", day-teamDays)})
		y.run(y.file("team-leaves.txt"), day-teamDays)
	}
}

// pushBuild pushes a new signed index with one platform and an SBOM, under a tag and as latest.
func (y *yearWorkload) pushBuild(c *call, tag string) {
	image := buildImage(tag, model.Image{Layers: []string{"base", tag}}, nil)
	index := buildImage(tag, model.Image{Children: []string{tag}}, func(string) *artifact { return image })
	sbom := buildImage(tag+"-sbom", model.Image{Subject: tag, Layers: []string{"sbom"}}, func(string) *artifact { return image })
	put := func(a *artifact, tag string) {
		for _, blob := range a.blobs {
			y.check(c.upload(y.t.Context(), blob))
		}
		path := "/manifests/" + cmp.Or(tag, blobDigest(a.body))
		_, err := c.request(y.t.Context(), http.MethodPut, path, http.Header{"Content-Type": {a.mediaType}}, a.body)
		y.check(err)
	}
	put(image, "")
	put(sbom, "")
	put(index, tag)
	put(buildSignature(model.SigningKeys[0], index), "")
	put(index, "latest")
}

// replaceCluster restores the latest backup, and gives up the old cluster as the manual describes.
func (y *yearWorkload) replaceCluster() (oldID string) {
	ctx, c := y.t.Context(), y.callAs(y.world.Main.Operator(), model.Op{})
	status, err := site.API(c.client, adminv1connect.NewCollectionServiceClient).GetCollection(ctx, &adminv1.GetCollectionRequest{})
	y.check(err)
	y.check(c.site.Restore(ctx, ""))
	y.send(model.Op{Kind: "resume"})
	y.run("storage claim-replica --yes\ngc take-ownership --yes --delete-epoch "+status.GetMark().GetEpoch(), 0)
	return status.GetMark().GetCluster()
}
