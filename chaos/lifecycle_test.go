package chaos

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	// briefTrash has the default window but for one project, whose window outlasts the grace.
	briefTrash = "gc:\n  unsafeshort: true\n  grace: 2s\n  delay: 1s\n  schedule: never\ntrash:\n  patterns: [\"brief/**=3s\"]\n"
	noBuilds   = "rules:\n  - {name: builds, repositories: team/**, tags: dev-*, delete: now}\n"
)

// TestClientsPullWhatWasRemovedAndRestored removes a signed image of two platforms by retention and undoes that, each step under
// another leader. Then its repository is removed, all nodes are lost, and it comes back in a cluster restored from the backup.
// Each time garbage is collected in between, until an image with a window of seconds has left the bucket.
func TestClientsPullWhatWasRemovedAndRestored(t *testing.T) {
	t.Parallel()
	b := newBucket(t)
	d := newDeployment(t, b, options{drain: "0s", extra: briefTrash})
	n := d.nodes[0]
	image := pushSigned(t, n, teamRepo, "dev-1")
	release := n.takes(teamRepo, "v1")
	n.retain(noBuilds)
	plan := filepath.Join(t.TempDir(), "plan.json")
	n.prints("would remove 1 of 2 tags", "retention", "plan", "--out", plan)

	n = d.loseLeader()
	unplanned := n.takes("team/other", "dev-2")
	var run struct{ Run, Removed string }
	if n.decode(&run, "retention", "apply", "--plan", plan, "--yes"); run.Removed != "1" {
		t.Fatalf("the plan had one tag, and the run is %+v", run)
	}

	n = d.loseLeader()
	n.replies(http.StatusOK, release)
	n.replies(http.StatusOK, unplanned)
	n.outlivesAWindow(b, "--give-up-restore-before", "now", "--yes")
	image.isGone(n, "manifests", "blobs")
	n.prints("dev-1", "trash", "list")
	n.operate("gc", "verify")
	n.operate("retention", "undo", run.Run, "--yes")
	image.isWhole(d.others(n)[0])
	n.prints("builds", "tag", "history", teamRepo+":dev-1")
	n.prints("undone", "retention", "runs")
	n.isSound("retention.set", "retention.run", "retention.undo")
	d.agree()

	n.retain("schedule: \"@every 1s\"\napprove_above: 100%\n" + noBuilds)
	n.operate("repo", "remove", teamRepo, "--yes")
	n.operate("snapshot", "save")
	for _, n := range d.nodes {
		n.proc.kill()
	}
	restored := d.beside("restored", briefTrash+"backup:\n  enabled: false\n")
	restored.restore("latest")
	restored.begin()
	n = restored.nodes[0]
	_, err := n.adopt()
	must(t, err)
	due := n.takes("team/other", "dev-3")
	n.outlivesAWindow(b) // the leader looks at the schedule as often as at the windows
	image.isGone(n, "manifests", "blobs")
	n.operate("repo", "restore", teamRepo, "--yes")
	n.waitsForApproval(due, plan)
	image.isWhole(n)
	n.replies(http.StatusOK, release)
	n.isSound("repository.restore")
}

// loseLeader kills the leader, starts it again once another node leads, and answers that one.
func (d *deployment) loseLeader() *node {
	d.t.Helper()
	lost := d.leader(time.Minute)
	lost.proc.kill()
	next := d.leader(time.Minute)
	d.comeBack(lost)
	d.voting()
	return next
}

// outlivesAWindow pushes and removes an image in the project brief, and collects until the bucket has all that it had before,
// and nothing of that image.
func (n *node) outlivesAWindow(b *bucket, flags ...string) {
	t, ctx := n.t, n.t.Context()
	t.Helper()
	before, err := b.digests(ctx)
	must(t, err)
	needed := map[string]int64{}
	for digest := range before {
		needed[digest] = 0
	}
	n.takes("brief/app", "short")
	if b.holds(ctx, needed) == nil {
		t.Fatal("the push took no space")
	}
	n.operate("repo", "remove", "brief/app", "--yes")
	eventually(t, 2*time.Minute, "the window to end", func() error {
		pause(ctx, time.Second)
		if out, err := n.cli("trash", "list"); err != nil || strings.Contains(out, "brief/app") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	eventually(t, 2*time.Minute, "the bytes to leave the bucket", func() error {
		pause(ctx, time.Second)
		_, err := n.cli(append([]string{"gc", "run", "--wait"}, flags...)...)
		return errors.Join(err, b.holds(ctx, needed))
	})
}

// waitsForApproval: a tag that is due stays until somebody applies a plan of this cluster. Once that is resumed, the schedule runs again.
func (n *node) waitsForApproval(due, oldPlan string) {
	t := n.t
	t.Helper()
	if _, err := n.cli("retention", "apply", "--plan", oldPlan, "--yes"); !strings.Contains(fmt.Sprint(err), "create a new plan") {
		t.Errorf("a plan from before the restore: %v, want a refusal", err)
	}
	n.prints("retention is paused until you run `pontoon cluster resume", "status")
	n.replies(http.StatusOK, due)
	n.operate("retention", "apply", "--yes")
	n.replies(http.StatusNotFound, due)
	n.prints("retention, on the schedule", "cluster", "resume", "--dry-run")
	n.operate("cluster", "resume", "--yes")
	next, r := n.takes("team/other", "dev-4"), at(n.url())
	eventually(t, time.Minute, "a scheduled run", func() error {
		pause(t.Context(), 200*time.Millisecond)
		return r.says(t.Context(), http.StatusNotFound, http.MethodGet, next)
	})
}

// isSound has the cluster check its store and its audit trail, which must have these actions.
func (n *node) isSound(actions ...string) {
	n.t.Helper()
	n.operate("gc", "verify")
	for _, action := range actions {
		n.prints(action, "audit", "--action", action)
	}
	must(n.t, n.verifyAudit())
}

// takes pushes a small image, again if its grace ends meanwhile, and answers its path.
func (n *node) takes(repo, tag string) string {
	n.t.Helper()
	r := at(n.url())
	defer r.client.CloseIdleConnections()
	eventually(n.t, time.Minute, "a push", func() error { return pushSmall(n.t.Context(), r, repo, tag) })
	return "/v2/" + repo + "/manifests/" + tag
}

// retentionFile writes rules of retention, and answers the path.
func retentionFile(t testing.TB, rules string) string {
	file := filepath.Join(t.TempDir(), "retention.yml")
	replaceFile(t, file, rules)
	return file
}

func (n *node) retain(rules string) {
	n.t.Helper()
	n.operate("retention", "set", retentionFile(n.t, rules), "--yes")
}

// prints waits until a command that changes nothing says these words.
func (n *node) prints(words string, args ...string) {
	n.t.Helper()
	eventually(n.t, time.Minute, fmt.Sprintf("%v to say %q", args, words), func() error {
		out, err := n.cli(args...)
		if strings.Contains(out, words) {
			return nil
		}
		pause(n.t.Context(), 500*time.Millisecond)
		return errors.Join(err, errors.New(out))
	})
}

// decode is operate with an answer in JSON.
func (n *node) decode(into any, args ...string) {
	n.t.Helper()
	must(n.t, json.Unmarshal([]byte(n.operate(append(args, "-o", "json")...)), into))
}
