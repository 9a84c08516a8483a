package leader

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestRetentionSurvivesLeaderCrashes crashes the leader during a retention run, its undo, and a scheduled run. Each
// time, all listed images must be intact, the run must count exactly what it deleted, and one undo must restore
// everything.
func TestRetentionSurvivesLeaderCrashes(t *testing.T) {
	t.Parallel()
	const tags = 200
	b := newInterrupter(t, "")
	for i := range tags {
		b.n.PushSmall(harness.TeamRepo, fmt.Sprint("dev-", i))
	}
	all := pullAllImages(b.n, harness.TeamRepo)
	b.n.SetRetention(harness.DeleteDevTagsRules)
	isUndone := func(run string) {
		t.Helper()
		b.n.MustCLI("retention", "undo", run, "--yes")
		for _, n := range b.d.Nodes {
			if got := pullAllImages(n, harness.TeamRepo); !slices.Equal(got, all) {
				t.Fatalf("after undoing run %s, the images on %s differ: got %d, want %d", run, n.Name, len(got), len(all))
			}
		}
	}

	if err := b.interruptAt("ExpireTags", 9, "retention", "apply", "--yes"); !strings.Contains(fmt.Sprint(err), "was interrupted") {
		t.Fatalf("retention apply on a node that exited: got %v, want an interruption error", err)
	}
	left, run := len(pullAllImages(b.n, harness.TeamRepo)), removingRuns(b.n)[0]
	if left == 0 || left+run.Removed != tags {
		t.Fatalf("%d of %d tags remain after an interrupted run: %+v", left, tags, run)
	}
	if err := b.interruptAt("RestoreContent", 2, "retention", "undo", run.Begun.Index, "--yes"); err == nil {
		t.Fatal("the undo succeeded although its node exited")
	}
	if now := len(pullAllImages(b.n, harness.TeamRepo)); now <= left || now == tags {
		t.Fatalf("want a partial undo, got %d tags after it and %d before it", now, left)
	}
	isUndone(run.Begun.Index)

	// The scheduled run skips restored tags and deletes the rest.
	harness.Must(t, b.interruptAt("ExpireTags", 2, "retention", "set", harness.RetentionFile(t, "schedule: '@every 1s'\napprove_above: 100%\n"+harness.DeleteDevTagsRules), "--yes"))
	harness.Eventually(t, time.Minute, "the next leader to finish the same run", func() error {
		runs := removingRuns(b.n)
		if run = runs[0]; len(runs) != 2 || run.Removed != left {
			return fmt.Errorf("the runs are %+v, and %d tags were due", runs, left)
		}
		return nil
	})
	isUndone(run.Begun.Index)
	b.n.VerifyStoreAndAudit()
	b.d.WaitConverged()
}

// interrupter is a cluster whose leader can be made to exit in the middle of a command.
type interrupter struct {
	t  testing.TB
	d  *harness.Cluster
	n  *harness.Node // the node on which the test runs its commands
	ps map[*harness.Node]*harness.FaultAPI
}

func newInterrupter(t testing.TB, extra string) *interrupter {
	t.Helper()
	d, faults := harness.NewFaultCluster(t, harness.NewBucket(t), extra)
	return &interrupter{t: t, d: d, n: d.Nodes[0], ps: faults}
}

// interruptAt runs a CLI command on the leader, which exits once it has applied the named Raft command more than times times.
func (b *interrupter) interruptAt(command string, times int, args ...string) error {
	b.t.Helper()
	leader, _ := b.d.Roles()
	leader.Proc.AllowExit()
	_, err := b.ps[leader].Arm(b.t.Context(), harness.FaultRule{Point: "state.apply.after", Match: command, Action: "exit", Skip: times})
	harness.Must(b.t, err)
	_, err = leader.CLI(args...)
	harness.Must(b.t, harness.WaitFaultExit(leader))
	b.d.Revive(leader)
	return err
}

// pullAllImages pulls every tag of a repository and returns TAG@DIGEST for each.
func pullAllImages(n *harness.Node, repo string) (images []string) {
	n.T.Helper()
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	a, err := r.Expect(n.T.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/tags/list", nil, nil)
	harness.Must(n.T, err)
	var list struct{ Tags []string }
	harness.Must(n.T, json.Unmarshal(a.Body, &list))
	for _, tag := range list.Tags {
		digest, err := r.PullImage(n.T.Context(), repo, tag)
		harness.Must(n.T, err)
		images = append(images, tag+"@"+digest)
	}
	return images
}

type retentionRun struct {
	Begun   struct{ Index string }
	Removed int `json:",string"`
}

// removingRuns returns the retention runs that deleted something, newest first. It fails the test if there are none.
func removingRuns(n *harness.Node) []retentionRun {
	n.T.Helper()
	var list struct{ Runs []retentionRun }
	n.DecodeCLI(&list, "retention", "runs")
	runs := slices.DeleteFunc(list.Runs, func(r retentionRun) bool { return r.Removed == 0 })
	if len(runs) == 0 {
		n.T.Fatal("no retention run deleted a tag")
	}
	return runs
}
