package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// standbyRPO is how much a failover may lose if the replica was keeping up.
const standbyRPO = 10 * time.Second

// startStandby starts a standby site of d on its replica, and waits until it serves pulls.
func startStandby(d *harness.Cluster, name string, replica harness.Store, nodes int, extra string) *harness.Cluster {
	site := d.Sibling(name, "standby: {enabled: true}\n"+extra)
	site.Options.Storage = func(*harness.Node) string { return replica.YAML() }
	for i := 1; i < nodes; i++ {
		site.Nodes = append(site.Nodes, site.NewNodeWithoutVolume(fmt.Sprint(name, i+1), i))
	}
	site.Readdress()
	for _, n := range site.Nodes {
		n.Start()
	}
	for _, n := range site.Nodes {
		n.WaitReady()
	}
	return site
}

// failOver fails over to n, and waits until it accepts a push.
func failOver(t *testing.T, n *harness.Node, client *harness.Client, repo string) {
	t.Helper()
	began := time.Now()
	t.Log(n.MustCLI("standby", "failover", "--yes"))
	harness.Eventually(t, rto-time.Since(began), "the first push", func() error {
		_, err := loadgen.PushImage(t.Context(), client, repo, "after-"+n.Name)
		return err
	})
	t.Logf("%s accepted a push %v after the command began", n.Name, time.Since(began).Round(time.Millisecond))
}

// expectFrozen waits until a replaced cluster rejects pushes.
func expectFrozen(t *testing.T, client *harness.Client, repo string) {
	t.Helper()
	harness.Eventually(t, 2*time.Minute, "the old cluster to become read-only", func() error {
		_, err := loadgen.PushImage(t.Context(), client, repo, "too-late")
		if err == nil || !strings.Contains(err.Error(), "standby site has taken over") {
			return fmt.Errorf("the push returned: %w", err)
		}
		return nil
	})
}

// siteLoad pushes to the primary site, and pulls from a standby site.
type siteLoad struct {
	t *testing.T

	mu     sync.Mutex // guards the fields below
	images []loadgen.PushedImage
	acks   []time.Time
	pulls  int
}

func (l *siteLoad) push(ctx context.Context, n *harness.Node) {
	client := harness.NewClient(n.URL())
	for i := 0; ctx.Err() == nil; i++ {
		image := loadgen.PushedImage{Repo: "load/" + n.Name, Tag: fmt.Sprint("t", i)}
		var err error
		if image.Digest, err = loadgen.PushImage(ctx, client, image.Repo, image.Tag); err == nil {
			l.mu.Lock()
			l.images, l.acks = append(l.images, image), append(l.acks, time.Now())
			l.mu.Unlock()
		}
		harness.Sleep(ctx, 200*time.Millisecond)
	}
}

// pull pulls the tags that n lists, until ctx is canceled. Every pull must succeed.
func (l *siteLoad) pull(ctx context.Context, n *harness.Node, repo string) {
	client := harness.NewClient(n.URL())
	for i := 0; ctx.Err() == nil; i++ {
		tags, err := listTags(l.t.Context(), client, repo)
		if err == nil {
			_, err = client.PullImage(l.t.Context(), repo, tags[len(tags)-1-i%len(tags)])
		}
		if err != nil {
			l.t.Errorf("pull from %s: %v", n.Name, err)
			return
		}
		l.mu.Lock()
		l.pulls++
		l.mu.Unlock()
		harness.Sleep(ctx, 20*time.Millisecond)
	}
}

func listTags(ctx context.Context, client *harness.Client, repo string) ([]string, error) {
	var list struct{ Tags []string }
	res, err := client.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/tags/list", nil, nil)
	if err == nil {
		err = json.Unmarshal(res.Body, &list)
	}
	if err == nil && len(list.Tags) == 0 {
		err = fmt.Errorf("%s has no tags", repo)
	}
	return list.Tags, err
}

// expectKept checks that n has every image from before the RPO, and that every image that it has pulls byte for byte.
func (l *siteLoad) expectKept(n *harness.Node, loss time.Time, stalled time.Duration) {
	client := harness.NewClient(n.URL())
	lost, worst := 0, time.Duration(0)
	for i, image := range l.images {
		if client.Check(l.t.Context(), http.StatusNotFound, http.MethodHead, "/v2/"+image.Repo+"/manifests/"+image.Tag) == nil {
			lost, worst = lost+1, max(worst, loss.Sub(l.acks[i]))
		} else if digest, err := client.PullImage(l.t.Context(), image.Repo, image.Tag); err != nil || digest != image.Digest {
			l.t.Errorf("%s:%s on %s is %q, want %s: %v", image.Repo, image.Tag, n.Name, digest, image.Digest, err)
		}
	}
	l.t.Logf("%s: %d of %d images are lost, the oldest acknowledged %v before the loss", n.Name, lost, len(l.images), worst.Round(time.Millisecond))
	if worst > standbyRPO+stalled || lost == len(l.images) {
		l.t.Errorf("%s has lost more than the last %v", n.Name, standbyRPO)
	}
}

// TestTheStandbySurvivesTheLossOfTheSite destroys or cuts off the primary site under load, and fails over.
func TestTheStandbySurvivesTheLossOfTheSite(t *testing.T) {
	t.Run("destroyed", func(t *testing.T) { drillFailover(t, false) })
	t.Run("cut off", func(t *testing.T) { drillFailover(t, true) })
}

func drillFailover(t *testing.T, comesBack bool) {
	during := 15 * time.Second
	if harness.Long {
		during = 5 * time.Minute
	}
	primary, replica := harness.NewBucket(t), harness.NewBucket(t)
	address := strings.TrimPrefix(replica.Endpoint, "http://")
	line := harness.NewLine(t, address, proxy.Mode{})
	d := harness.NewCluster(t, primary, harness.Options{NoBalancer: true, ExtraYAML: "replica:\n" + strings.Replace(replica.YAML(), address, line.Addr(), 1)})
	old, repo := harness.NewClient(d.Nodes[0].URL()), "load/"+d.Nodes[0].Name
	_, err := loadgen.PushImage(t.Context(), old, repo, "first")
	harness.Must(t, err)
	d.Nodes[0].MustCLI("storage", "status", "--wait", "50s")
	site := startStandby(d, "standby", replica, 3, "")

	l := &siteLoad{t: t}
	pushing, stopPushes := context.WithCancel(t.Context())
	pulling, stopPulls := context.WithCancel(t.Context())
	var pushers, pullers sync.WaitGroup
	defer func() { stopPushes(); stopPulls(); pushers.Wait(); pullers.Wait() }()
	for i, n := range site.Nodes {
		harness.Eventually(t, time.Minute, "the first tag", func() error { _, err := listTags(t.Context(), harness.NewClient(n.URL()), repo); return err })
		pushers.Go(func() { l.push(pushing, d.Nodes[i]) })
		pullers.Go(func() { l.pull(pulling, n, repo) })
	}
	t.Log(site.Nodes[0].MustCLI("standby", "failover", "--dry-run"))
	harness.Sleep(t.Context(), during)

	loss := time.Now()
	stalled := harness.Stalls.Since(loss.Add(-2 * standbyRPO))
	if comesBack {
		line.Set(proxy.Mode{Reset: true})
	} else {
		for _, n := range d.Nodes {
			n.Proc.Kill()
			d.Wipe(n)
		}
		primary.Server.Kill()
		harness.Must(t, os.RemoveAll(primary.Root))
	}
	stopPushes()
	pushers.Wait()
	failOver(t, site.Nodes[0], harness.NewClient(site.Nodes[0].URL()), repo)
	site.WaitVoters()

	if comesBack {
		d.Nodes[0].MustCLI("repo", "delete", repo, "--yes")
		_, err := loadgen.PushImage(t.Context(), old, "split/app", "v1")
		harness.Must(t, err)
		line.Set(proxy.Mode{})
		expectFrozen(t, old, "split/app")
	}
	stopPulls()
	pullers.Wait()
	t.Logf("%d pulls from the standby site", l.pulls)
	for _, n := range site.Nodes {
		l.expectKept(n, loss, stalled)
	}
	site.Nodes[0].MustCLI("gc", "run", "--wait")
	l.expectKept(site.Nodes[0], loss, stalled)
}

// TestAStandbyHasTheSamePermissionsAndFailsBack follows deploy/docs/admin/standby.md in both directions.
func TestAStandbyHasTheSamePermissionsAndFailsBack(t *testing.T) {
	const repo, manifest = "team/app", "/v2/team/app/manifests/v1"
	replica, second := harness.NewBucket(t), harness.NewBucket(t)
	file := filepath.Join(t.TempDir(), "htpasswd")
	harness.ReplaceFile(t, file, harness.Htpasswd(t, harness.User("ann"), harness.User("ben"), harness.User("eve")))
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: "replica:\n" + replica.YAML(),
		Env: []string{"REGISTRY_AUTH_HTPASSWD_REALM=chaos", "REGISTRY_AUTH_HTPASSWD_PATH=" + file}})
	as := func(n *harness.Node, a harness.Account) *harness.Client {
		return harness.NewClient(n.URL()).WithAuth(a.BasicAuth())
	}
	first, ann := d.Nodes[0], harness.User("ann")
	harness.Must(t, first.ApplyFirstRules(harness.TeamRules))
	robot := first.RotateRobot("ci")
	_, err := loadgen.PushImage(t.Context(), as(first, ann), repo, "v1")
	harness.Must(t, err)
	first.MustCLI("storage", "status", "--wait", "50s")

	site := startStandby(d, "standby", replica, 1, "replica:\n"+second.YAML())
	n := site.Nodes[0]
	harness.Eventually(t, time.Minute, "the image", func() error { _, err := as(n, robot).PullImage(t.Context(), repo, "v1"); return err })
	for _, account := range []harness.Account{robot, ann, harness.User("ben")} { // ben has never logged in at the primary site.
		client := harness.NewClient(n.URL())
		client = client.WithAuth(client.BearerForScopes(t, account, "repository:"+repo+":pull"))
		_, err := client.PullImage(t.Context(), repo, "v1")
		harness.Must(t, err)
		harness.Must(t, client.Check(t.Context(), http.StatusOK, http.MethodHead, manifest))
	}
	harness.Must(t, as(n, harness.User("eve")).Check(t.Context(), http.StatusForbidden, http.MethodGet, manifest))
	harness.Must(t, harness.NewClient(n.URL()).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, manifest))
	harness.Must(t, as(n, ann).Check(t.Context(), http.StatusMethodNotAllowed, http.MethodPost, "/v2/team/app/blobs/uploads/", "standby"))
	first.MustCLI("robot", "revoke", "ci", robot.ID)
	harness.Eventually(t, time.Minute, "the revocation", func() error {
		return as(n, robot).Check(t.Context(), http.StatusUnauthorized, http.MethodGet, manifest)
	})
	t.Log(n.MustCLI("standby", "status"))
	if _, err := n.CLI("repo", "list"); err == nil || !strings.Contains(err.Error(), "is a standby") {
		t.Errorf("an admin command on a standby returned: %v", err)
	}
	if _, err := first.CLI("standby", "failover", "--yes"); err == nil || !strings.Contains(err.Error(), "not a standby") {
		t.Errorf("a failover on the primary site returned: %v", err)
	}

	failOver(t, n, as(n, ann), repo)
	expectFrozen(t, as(first, ann), repo)
	site.Stop(n)
	site.Restart(n)
	n.MustCLI("storage", "status", "--wait", "50s")
	back := startStandby(d, "back", second, 1, "").Nodes[0]
	failOver(t, back, as(back, ann), repo)
	expectFrozen(t, as(n, ann), repo)
	for _, tag := range []string{"v1", "after-standby", "after-back"} {
		_, err := as(back, ann).PullImage(t.Context(), repo, tag)
		harness.Must(t, err)
	}
	back.MustCLI("gc", "verify")
}
