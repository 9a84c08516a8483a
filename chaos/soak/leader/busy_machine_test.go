package leader

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// busyLoad is the number of busy-looping processes per CPU.
const busyLoad = 10

// TestLeaderIsStableOnBusyHost verifies that leadership stays stable while clients push and ten processes per CPU
// compete at the same priority. It runs for one minute, or ten with LONG=1.
func TestLeaderIsStableOnBusyHost(t *testing.T) {
	during := time.Minute
	if harness.Long {
		during = 10 * time.Minute
	}
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), during+5*time.Minute)
	defer cancel()
	const repo = "chaos/busy"
	config := []byte("{}")
	if err := harness.NewClient(d.URL()).PushBlob(ctx, repo, config); err != nil {
		t.Fatal(err)
	}
	before := electionsWon(t, d)

	working, stop := context.WithCancel(ctx)
	defer stop()
	var group sync.WaitGroup
	crew := make([]*loadgen.Writer, 4)
	for i := range crew {
		crew[i] = &loadgen.Writer{ID: i, Repo: repo, Config: harness.Describe(harness.MediaEmpty, config), Client: harness.NewClient(d.URL())}
		group.Go(func() { crew[i].Run(working) })
	}
	busy := make([]*harness.Process, busyLoad*runtime.NumCPU())
	for i := range busy {
		busy[i] = harness.Launch(t, false, t.TempDir(), "busy", nil, "sh", "-c", "while :; do :; done")
	}
	time.Sleep(during)
	for _, p := range busy {
		p.Kill()
	}
	loadgen.WaitForProgress(t, crew)
	stop()
	group.Wait()

	var took []time.Duration
	retried := 0
	for _, w := range crew {
		retried += w.Failed
		for _, a := range w.Acks {
			took = append(took, a.Took)
		}
	}
	slices.Sort(took)
	elections := electionsWon(t, d) - before
	t.Logf("%v with %d busy processes: %.0f elections; %d pushes, %d attempts failed and were retried; p50 %v, p99 %v, longest %v",
		during, len(busy), elections, len(took), retried, harness.Percentile(took, 50), harness.Percentile(took, 99), harness.Percentile(took, 100))
	if elections > 1 {
		t.Errorf("%.0f elections, want at most 1", elections)
	}
	if longest := harness.Percentile(took, 100); longest > 30*time.Second {
		t.Errorf("a push took %v with its retries", longest)
	}
	loadgen.VerifyTags(t, d, repo, crew)
}

func electionsWon(t *testing.T, d *harness.Cluster) (sum float64) {
	t.Helper()
	for _, n := range d.Nodes {
		harness.Eventually(t, time.Minute, "the metrics of "+n.Name, func() error {
			won, err := n.Metric("pontoon_elections_won_total")
			if err == nil {
				sum += won
			}
			return err
		})
	}
	return sum
}
