package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/cluster/replica"
)

// revertible is a cluster whose directories a test copies and puts back.
type revertible struct {
	*harness.Cluster
	n     *harness.Node
	store *harness.Directory
}

// newRevertible starts a cluster with the image app:old.
func newRevertible(t *testing.T, nodes int, extra string) revertible {
	t.Helper()
	store := harness.NewDirectory(t)
	d := harness.NewCluster(t, store, harness.Options{NoBalancer: true, DrainDelay: "0s", InitialNodes: nodes, ExtraYAML: extra})
	d.Nodes[0].PushSmall("app", "old")
	return revertible{d, d.Nodes[0], store}
}

func (d revertible) stop() {
	for _, n := range d.Nodes {
		d.Stop(n)
	}
}

func (d revertible) start() {
	for _, n := range d.Nodes {
		n.Start()
	}
	for _, n := range d.Nodes {
		n.WaitReady()
	}
}

// revert copies the directories, pushes app:new, calls before, stops the nodes, and puts the copies back.
func (d revertible) revert(before func(), dirs ...string) {
	d.stop()
	for _, dir := range dirs {
		harness.Must(d.T, harness.RunCommand("cp", "-a", dir, dir+".old"))
	}
	d.start()
	d.n.PushSmall("app", "new")
	before()
	d.stop()
	for _, dir := range dirs {
		harness.Must(d.T, os.RemoveAll(dir))
		harness.Must(d.T, os.Rename(dir+".old", dir))
	}
}

func (d revertible) waitReplicated() { d.n.MustCLI("storage", "status", "--wait", "1m") }

func (d revertible) expectRejected(words string, args ...string) {
	d.T.Helper()
	if _, err := d.n.CLI(args...); err == nil || !strings.Contains(err.Error(), words) {
		d.T.Fatalf("%v: got %v, expected an error with %q", args, err, words)
	}
}

// expectPaused checks that the first push to each node fails, and that the pause cannot be ended by accident.
func (d revertible) expectPaused(cause string) {
	d.T.Helper()
	for _, n := range d.Nodes {
		if harness.PushSmall(d.T.Context(), harness.NewClient(n.URL()), "app", "lost") == nil {
			d.T.Fatalf("%s accepted a push", n.Name)
		}
	}
	d.n.WaitForOutput("outdated and paused, because "+cause, "status")
	d.expectRejected("outdated", "gc", "run", "--wait")
	d.expectRejected("outdated", "freeze", "delete", "**")
	d.expectRejected("", "cluster", "resume", "--yes")
}

// restoreAsAdvised runs the restore that status names on a new node, and expects both images there.
func (d revertible) restoreAsAdvised(store harness.Store) *harness.Cluster {
	d.T.Helper()
	command := regexp.MustCompile("`pontoon backup restore ([^`]+)`").FindStringSubmatch(d.n.MustCLI("status"))
	if command == nil {
		d.T.Fatal("the status advises no restore")
	}
	d.stop()
	restored := d.siblingOn("r", store, "")
	restored.Restore(strings.Fields(command[1])...)
	restored.StartFirst()
	for _, tag := range []string{"old", "new"} {
		_, err := harness.NewClient(restored.Nodes[0].URL()).PullImage(d.T.Context(), "app", tag)
		harness.Must(d.T, err)
	}
	return restored
}

func (d revertible) siblingOn(name string, store harness.Store, extra string) *harness.Cluster {
	site := d.Sibling(name, extra)
	site.Options.Storage = func(*harness.Node) string { return store.YAML() }
	site.Readdress()
	return site
}

func TestARevertedNodeKeepsTheNewerStateRestorable(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, harness.ReplicaYAML(harness.NewDirectory(t)))
	d.revert(d.waitReplicated, d.DataDir)
	d.start()
	d.expectPaused("its backups are newer")
	d.expectRejected("", "storage", "status", "--wait", "1s")
	d.n.ExpectGet(http.StatusOK, "/v2/app/manifests/old")

	_, err := d.restoreAsAdvised(d.store).Nodes[0].TakeOwnership()
	harness.Must(t, err)
	d.start()
	d.expectPaused("a restored cluster has taken over")
	d.expectRejected("take-ownership", "cluster", "resume", "--discard-newer", "--yes")
}

func TestARevertedSiteIsRestoredFromTheReplica(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	d := newRevertible(t, 1, harness.ReplicaYAML(second))
	d.waitReplicated()
	d.revert(d.waitReplicated, d.DataDir, d.store.Root)
	d.start()
	d.expectPaused("its replica is newer")
	d.restoreAsAdvised(second)
}

func TestARevertedNodeWithChangesOfItsOwnReportsTwoHistories(t *testing.T) {
	t.Parallel()
	d := newRevertible(t, 1, "backup: {enabled: false}\n")
	d.revert(func() {}, d.DataDir)
	harness.Must(t, os.Rename(d.store.Root, d.store.Root+".unmounted"))
	d.n.Start()
	for i := range 40 {
		harness.Eventually(t, time.Minute, "a write", func() error {
			_, err := d.n.CLI("freeze", "create", "other", "--for", "1h", "--reason", fmt.Sprint(i))
			return err
		})
	}
	d.stop()
	d.n.Start()
	waitForFailingJob(d.n, "rollback-check")
	harness.Must(t, os.Rename(d.store.Root+".unmounted", d.store.Root))
	d.n.WaitReady()
	d.n.WaitForOutput("two histories", "status")
	d.n.PushSmall("app", "later")
	d.expectRejected("", "gc", "run", "--wait")
}

func TestARevertedClusterIsProtectedAgainAfterResuming(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	d := newRevertible(t, 3, harness.ReplicaYAML(second))
	d.revert(d.waitReplicated, d.DataDir)
	d.start()
	d.expectPaused("its backups are newer")
	_, others := d.Roles()
	d.n = others[0]
	d.Stop(others[1])
	d.n.WaitForOutput("LOSE all pushes", "cluster", "resume", "--dry-run")
	d.n.MustCLI("cluster", "resume", "--discard-newer", "--yes")

	// The members still accept each other, whether they have missed the new incarnation or start with it.
	d.Revive(others[1])
	d.Stop(d.n)
	d.Revive(d.n)
	path := d.n.PushSmall("app", "resumed")
	d.waitReplicated()
	d.n.MustCLI("gc", "run", "--wait")
	d.stop()
	restored := d.siblingOn("r", second, "")
	restored.Restore("latest")
	restored.StartFirst()
	restored.Nodes[0].ExpectGet(http.StatusOK, path)
}

func TestNeitherSiteRollsAMirrorBackAfterAFailover(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	target := newRevertible(t, 1, "").n
	d := newRevertible(t, 1, harness.ReplicaYAML(second)+harness.LoopbackEgressConfig)
	d.n.MustCLI("remote", "create", "edge", target.URL())
	d.n.MustCLI("mirror", "create", "team/out", "team/**", "edge:", "--overwrite", "always")
	setLatest := func(n *harness.Node, tag string) {
		client := harness.NewClient(n.URL())
		res, err := client.Expect(t.Context(), http.StatusOK, http.MethodGet, n.PushSmall("team/app", tag), nil, nil)
		harness.Must(t, err)
		harness.Must(t, client.PutManifest(t.Context(), "team/app", "latest", harness.MediaManifest, res.Body))
		n.MustCLI("mirror", "run", "team/out")
	}
	expectLatest := func(tag string) {
		t.Helper()
		target.ExpectGet(http.StatusOK, "/v2/team/app/manifests/latest", harness.Describe("", []byte(`{"tag":"`+tag+`"}`)).Digest)
	}
	setLatest(d.n, "v1")
	d.waitReplicated()
	d.revert(func() { setLatest(d.n, "v2") }, second.Root) // The replica misses v2.

	site := d.siblingOn("s", second, "standby: {enabled: true}\n"+harness.LoopbackEgressConfig)
	site.StartFirst()
	site.Nodes[0].MustCLI("standby", "failover", "--yes")
	site.Nodes[0].PushSmall("app", "first")
	site.Nodes[0].MustCLI("mirror", "run", "team/out")
	expectLatest("v2")
	setLatest(site.Nodes[0], "v3")

	d.start()
	d.expectPaused("its standby site has taken over")
	d.expectRejected("outdated", "mirror", "run", "team/out")
	d.expectRejected("taken over the replica", "cluster", "resume", "--discard-newer", "--yes")
	expectLatest("v3")

	target.Proc.Kill()
	site.Nodes[0].PushSmall("team/app", "v4")
	waitForFailingJob(site.Nodes[0], "mirrors")
}

func waitForFailingJob(n *harness.Node, job string) {
	n.T.Helper()
	harness.Eventually(n.T, time.Minute, "a problem of the job "+job, func() error {
		problems, err := n.MetricWith("pontoon_job_problems", `name="`+job+`"`)
		if problems == 0 {
			return errors.Join(err, errors.New("it has none"))
		}
		return nil
	})
}

// recordOldFailover writes a failover to the replica's marker that is older than standby.maxage.
func recordOldFailover(t *testing.T, second *harness.Directory) {
	t.Helper()
	objects, err := fs.Open(t.Context(), fs.Config{Root: second.Root})
	harness.Must(t, err)
	m, version, err := replica.ReadMarker(t.Context(), objects)
	harness.Must(t, err)
	m.Failover = &replica.Failover{From: m.Owner, Time: time.Now().Add(-2 * time.Hour)}
	_, err = m.Write(t.Context(), objects, version)
	harness.Must(t, errors.Join(err, objects.Close()))
}

func TestAnOldSiteSendsNothingAndAcceptsNoPassword(t *testing.T) {
	t.Parallel()
	var webhooks, jira atomic.Int64
	failing := func(requests *atomic.Int64) string {
		return fakes.NewReceiver(t, func(string) int { requests.Add(1); return http.StatusServiceUnavailable }).URL
	}
	// Work stays pending: the receivers fail, and the second scanner never ends.
	const report = `{"vulnerabilities": [{"id": "CVE-2024-3094", "package": "xz", "version": "5.6.0", "severity": "Critical"}]}`
	second, scanLog := harness.NewDirectory(t), filepath.Join(t.TempDir(), "scans")
	config := harness.ReplicaYAML(second) + harness.LoopbackEgressConfig + fmt.Sprintf(`scan:
  scanners:
    - {name: fixed, command: [sh, -c, 'echo "$0"', %q]}
    - {name: slow, command: [sh, -c, 'echo >> "$0"; exec sleep 120', %q]}
jira: {url: %q, user: ann, token: secret, project: SEC, interval: 1s}
`, report, scanLog, failing(&jira))
	options := harness.Options{NoBalancer: true, DrainDelay: "0s", InitialNodes: 1, ExtraYAML: config}
	d := harness.NewAuthCluster(t, harness.NewDirectory(t), options, "ann")
	d.MustApplyRules(`rules: [{name: ann, who: ["user:ann"], role: admin, repositories: ["**"]}]`)
	n := d.Nodes[0]
	n.MustCLI("webhook", "create", "team/ci", failing(&webhooks))
	client := harness.NewClient(n.URL()).WithAuth(harness.User("ann").BasicAuth())
	pushScannable(t, client, "team/app")
	sent := func() []int64 {
		scans, _ := os.ReadFile(scanLog) // It is missing before the first scan.
		return []int64{webhooks.Load(), jira.Load(), int64(len(scans))}
	}
	harness.Eventually(t, time.Minute, "a webhook, a Jira request and a scan", func() error {
		if slices.Contains(sent(), 0) {
			return fmt.Errorf("got %v", sent())
		}
		return nil
	})
	n.MustCLI("storage", "status", "--wait", "1m")
	d.Stop(n)
	recordOldFailover(t, second)

	before := sent()
	n.Start()
	harness.Eventually(t, 30*time.Second, "the limit", func() error { return n.CheckNotReady("standby.maxage") })
	waitForFailingJob(n, "pause")
	for _, path := range []string{"/v2/team/app/manifests/v1", auth.TokenPath} {
		harness.Must(t, client.Check(t.Context(), http.StatusServiceUnavailable, http.MethodGet, path, "standby.maxage"))
	}
	if _, err := n.CLI("storage", "status", "--wait", "3s"); err == nil {
		t.Error("the replica of an old site is reported as complete")
	}
	d.Stop(n)
	if !slices.Equal(sent(), before) {
		t.Errorf("webhooks, Jira requests and scans: %v before the pause, %v after it", before, sent())
	}
}

func TestAnOldSiteServesNoClientsLongAfterTheFailover(t *testing.T) {
	t.Parallel()
	second := harness.NewDirectory(t)
	d := newRevertible(t, 1, harness.ReplicaYAML(second))
	d.waitReplicated()
	d.stop()
	recordOldFailover(t, second)

	for range 2 { // The second start cannot read the replica.
		d.n.Start()
		harness.Eventually(t, 30*time.Second, "the limit", func() error { return d.n.CheckNotReady("standby.maxage") })
		for _, path := range []string{"/v2/", "/v2/app/manifests/old", auth.TokenPath} {
			d.n.ExpectGet(http.StatusServiceUnavailable, path, "standby.maxage")
		}
		d.n.WaitForOutput("app", "repo", "list")
		d.stop()
		harness.Must(t, os.RemoveAll(second.Root))
	}
}
