package chaos

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestLeadersEndInTheMiddleOfRetention ends the leader within an apply, within its undo, and within a scheduled run. What is
// listed is whole each time, a run counts just what it removed, and one undo brings all of it back.
func TestLeadersEndInTheMiddleOfRetention(t *testing.T) {
	t.Parallel()
	const tags = 200
	b := newBrittle(t, "")
	for i := range tags {
		b.n.takes(teamRepo, fmt.Sprint("dev-", i))
	}
	all := b.n.wholeImages(teamRepo)
	b.n.retain(noBuilds)
	isUndone := func(run string) {
		t.Helper()
		b.n.operate("retention", "undo", run, "--yes")
		for _, n := range b.d.nodes {
			if got := n.wholeImages(teamRepo); !slices.Equal(got, all) {
				t.Fatalf("after the undo of run %s, %s has %d of %d images, or others", run, n.name, len(got), len(all))
			}
		}
	}

	if err := b.cutAt("ExpireTags", 9, "retention", "apply", "--yes"); !strings.Contains(fmt.Sprint(err), "was interrupted") {
		t.Fatalf("an apply whose node ended: %v", err)
	}
	left, run := len(b.n.wholeImages(teamRepo)), b.n.removingRuns()[0]
	if left == 0 || left+run.Removed != tags {
		t.Fatalf("%d of %d tags are left of a run that was cut: %+v", left, tags, run)
	}
	if err := b.cutAt("RestoreContent", 2, "retention", "undo", run.Begun.Index, "--yes"); err == nil {
		t.Fatal("an undo whose node ended has succeeded")
	}
	if now := len(b.n.wholeImages(teamRepo)); now <= left || now == tags {
		t.Fatalf("half an undo made %d tags of %d", now, left)
	}
	isUndone(run.Begun.Index)

	// The schedule spares what was restored, and takes the rest.
	must(t, b.cutAt("ExpireTags", 2, "retention", "set", retentionFile(t, "schedule: '@every 1s'\napprove_above: 100%\n"+noBuilds), "--yes"))
	eventually(t, time.Minute, "the next leader to finish the same run", func() error {
		runs := b.n.removingRuns()
		if run = runs[0]; len(runs) != 2 || run.Removed != left {
			return fmt.Errorf("the runs are %+v, and %d tags were due", runs, left)
		}
		return nil
	})
	isUndone(run.Begun.Index)
	b.n.isSound()
	b.d.agree()
}

// cutAt runs a command line on the leader, which ends once it has applied a kind of command more than so many times.
func (b *brittle) cutAt(command string, times int, args ...string) error {
	b.t.Helper()
	leader, _ := b.roles()
	leader.proc.mayEnd()
	_, err := b.ps[leader].arm(b.t.Context(), rule{Point: "state.apply.after", Match: command, Action: "exit", Skip: times})
	must(b.t, err)
	_, err = leader.cli(args...)
	must(b.t, dies(leader))
	b.revive(leader)
	return err
}

// wholeImages pulls all that a repository lists, and answers TAG@DIGEST of each.
func (n *node) wholeImages(repo string) (images []string) {
	n.t.Helper()
	r := at(n.url())
	defer r.client.CloseIdleConnections()
	a, err := r.want(n.t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repo+"/tags/list", nil, nil)
	must(n.t, err)
	var list struct{ Tags []string }
	must(n.t, json.Unmarshal(a.body, &list))
	for _, tag := range list.Tags {
		digest, err := r.image(n.t.Context(), repo, tag)
		must(n.t, err)
		images = append(images, tag+"@"+digest)
	}
	return images
}

type retentionRun struct {
	Begun   struct{ Index string }
	Removed int `json:",string"`
}

// removingRuns are those that have removed something, the last first. There must be one.
func (n *node) removingRuns() []retentionRun {
	n.t.Helper()
	var list struct{ Runs []retentionRun }
	n.decode(&list, "retention", "runs")
	runs := slices.DeleteFunc(list.Runs, func(r retentionRun) bool { return r.Removed == 0 })
	if len(runs) == 0 {
		n.t.Fatal("no run has removed anything")
	}
	return runs
}
