package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// expectImageGone verifies that a node serves no part of the image under the given kinds ("manifests" or "blobs").
func expectImageGone(s *clienttools.SignedImage, n *harness.Node, kinds ...string) {
	s.T.Helper()
	for _, p := range s.Parts {
		n.ExpectGet(http.StatusNotFound, "/v2/"+s.Repo+"/manifests/"+p.Reference[1:])
		contents, err := p.Contents()
		harness.Must(s.T, err)
		for digest := range contents {
			for _, kind := range kinds {
				n.ExpectGet(http.StatusNotFound, "/v2/"+s.Repo+"/"+kind+"/"+digest)
			}
		}
	}
}

// TestClientsPullWhatWasRemovedAndRestored deletes a signed two-platform image by retention and undoes that, restarting
// the leader between steps. It then deletes the repository, kills all nodes, and restores the repository in a cluster
// restored from backup. Before each undo, garbage collection runs until an image with a trash window of seconds has left
// the bucket.
func TestClientsPullWhatWasRemovedAndRestored(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{DrainDelay: "0s", ExtraYAML: harness.ShortTrashConfig})
	n := d.Nodes[0]
	image := clienttools.PushSigned(t, n, harness.TeamRepo, "dev-1")
	release := n.PushSmall(harness.TeamRepo, "v1")
	n.SetRetention(harness.DeleteDevTagsRules)
	plan := filepath.Join(t.TempDir(), "plan.json")
	n.WaitForOutput("would remove 1 of 2 tags", "retention", "plan", "--out", plan)

	n = d.RestartLeader()
	unplanned := n.PushSmall("team/other", "dev-2")
	var run struct{ Run, Removed string }
	if n.DecodeCLI(&run, "retention", "apply", "--plan", plan, "--yes"); run.Removed != "1" {
		t.Fatalf("the plan had one tag, and the run is %+v", run)
	}

	n = d.RestartLeader()
	n.ExpectGet(http.StatusOK, release)
	n.ExpectGet(http.StatusOK, unplanned)
	n.ExpectTrashExpiry(b, "--give-up-restore-before", "now", "--yes")
	expectImageGone(image, n, "manifests", "blobs")
	n.WaitForOutput("dev-1", "trash", "list")
	n.MustCLI("gc", "verify")
	n.MustCLI("retention", "undo", run.Run, "--yes")
	image.ExpectIntact(d.Others(n)[0])
	n.WaitForOutput("builds", "tag", "history", harness.TeamRepo+":dev-1")
	n.WaitForOutput("undone", "retention", "runs")
	n.VerifyStoreAndAudit("retention.set", "retention.run", "retention.undo")
	d.WaitConverged()

	n.SetRetention("schedule: \"@every 1s\"\napprove_above: 100%\n" + harness.DeleteDevTagsRules)
	n.MustCLI("repo", "remove", harness.TeamRepo, "--yes")
	n.MustCLI("snapshot", "save")
	for _, n := range d.Nodes {
		n.Proc.Kill()
	}
	restored := d.Sibling("restored", harness.ShortTrashConfig+"backup:\n  enabled: false\n")
	restored.Restore("latest")
	restored.StartFirst()
	n = restored.Nodes[0]
	_, err := n.TakeOwnership()
	harness.Must(t, err)
	due := n.PushSmall("team/other", "dev-3")
	n.ExpectTrashExpiry(b) // the leader checks the schedule as often as trash expiry
	expectImageGone(image, n, "manifests", "blobs")
	n.MustCLI("repo", "restore", harness.TeamRepo, "--yes")
	checkRetentionApproval(n, due, plan)
	image.ExpectIntact(n)
	n.ExpectGet(http.StatusOK, release)
	n.VerifyStoreAndAudit("repository.restore")
}

// checkRetentionApproval verifies that retention deletes nothing after a restore until a plan from the new cluster is
// applied, and that scheduled runs continue after the cluster is resumed.
func checkRetentionApproval(n *harness.Node, due, oldPlan string) {
	t := n.T
	t.Helper()
	if _, err := n.CLI("retention", "apply", "--plan", oldPlan, "--yes"); !strings.Contains(fmt.Sprint(err), "create a new plan") {
		t.Errorf("a plan from before the restore: %v, want an error", err)
	}
	n.WaitForOutput("retention is paused until you run `pontoon cluster resume", "status")
	n.ExpectGet(http.StatusOK, due)
	n.MustCLI("retention", "apply", "--yes")
	n.ExpectGet(http.StatusNotFound, due)
	n.WaitForOutput("retention, on the schedule", "cluster", "resume", "--dry-run")
	n.MustCLI("cluster", "resume", "--yes")
	next, r := n.PushSmall("team/other", "dev-4"), harness.NewClient(n.URL())
	harness.Eventually(t, time.Minute, "a scheduled run", func() error {
		harness.Sleep(t.Context(), 200*time.Millisecond)
		return r.Check(t.Context(), http.StatusNotFound, http.MethodGet, next)
	})
}
