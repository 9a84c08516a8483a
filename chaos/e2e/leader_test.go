package e2e

import (
	"context"
	"flag"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var kills = flag.Int("kills", 0, "how often the leader is killed under writers; 0: 2, or 20 with LONG=1")

const writers = 32

// TestLeaderKilledUnderWritersLosesNoAcknowledgedWrite repeatedly kills the leader while writers push tags through the
// balancer and readers fetch a manifest by digest from every live node. No acknowledged write may be lost, and no read
// may fail. It logs the longest pause in writes after each kill. TestAReadByDigestDoesNotWaitForAnElection in package cluster
// checks the duration of reads, in simulated time.
func TestLeaderKilledUnderWritersLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	rounds := *kills
	if rounds == 0 {
		rounds = 2
		if harness.Long {
			rounds = 20
		}
	}
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rounds+2)*time.Minute)
	defer cancel()

	const repo = "chaos/writers"
	config := []byte("{}")
	if err := harness.NewClient(d.URL()).PushBlob(ctx, repo, config); err != nil {
		t.Fatal(err)
	}
	fixed := harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaEmpty, config)), ArtifactType: "chaos/fixed"}.Encode()
	if err := harness.NewClient(d.URL()).PutManifest(ctx, repo, "fixed", harness.MediaManifest, fixed); err != nil {
		t.Fatal(err)
	}

	working, stop := context.WithCancel(ctx)
	defer stop()
	var group sync.WaitGroup
	crew := make([]*loadgen.Writer, writers)
	for i := range crew {
		crew[i] = &loadgen.Writer{ID: i, Repo: repo, Config: harness.Describe(harness.MediaEmpty, config), Client: harness.NewClient(d.URL())}
		group.Go(func() { crew[i].Run(working) })
	}
	watch := make([]*reader, len(d.Nodes))
	for i, n := range d.Nodes {
		watch[i] = &reader{node: n, path: "/v2/" + repo + "/manifests/" + harness.DigestOf(fixed), registry: harness.NewClient(n.URL())}
		group.Go(func() { watch[i].run(working) })
	}

	var killed []time.Time
	for round := range rounds {
		loadgen.WaitForProgress(t, crew)
		victim := d.Leader(30 * time.Second)
		r := watch[slices.Index(d.Nodes, victim)]
		r.down.Store(true)
		killed = append(killed, time.Now())
		victim.Proc.Kill()
		loadgen.WaitForProgress(t, crew)
		victim.Start()
		victim.WaitReady()
		r.down.Store(false)
		t.Logf("kill %d of %d: %s", round+1, rounds, victim.Name)
	}
	loadgen.WaitForProgress(t, crew)
	end := time.Now()
	stop()
	group.Wait()

	var latencies []time.Duration
	written, failed := 0, 0
	for _, w := range crew {
		written += len(w.Acks)
		failed += w.Failed
		for _, a := range w.Acks {
			latencies = append(latencies, a.Took)
		}
	}
	gaps := loadgen.GapsAfter(loadgen.AckTimes(crew), killed, end)
	for i, gap := range gaps {
		t.Logf("kill %2d: longest time without an acknowledged write %v", i+1, gap.Round(time.Millisecond))
	}
	slices.Sort(latencies)
	t.Logf("%d writers, %d kills: %d writes acknowledged, %d attempts failed and were retried", writers, rounds, written, failed)
	t.Logf("write gap p50 %v, p99 %v, longest %v; one write p50 %v, p99 %v, longest %v",
		harness.Percentile(gaps, 50), harness.Percentile(gaps, 99), slices.Max(gaps),
		harness.Percentile(latencies, 50), harness.Percentile(latencies, 99), harness.Percentile(latencies, 100))

	for _, r := range watch {
		t.Logf("%s: %d reads by digest, longest %v", r.node.Name, r.reads, r.longest.Round(time.Millisecond))
		for _, failure := range r.failures {
			t.Errorf("read by digest on the surviving node %s: %s", r.node.Name, failure)
		}
	}
	d.WaitConverged()
	loadgen.VerifyTags(t, d, repo, crew)
}

// reader repeatedly fetches one manifest by digest from one node while the node is up.
type reader struct {
	node     *harness.Node
	path     string
	registry *harness.Client
	down     atomic.Bool // the node is being killed or restarted
	reads    int
	longest  time.Duration
	failures []string
}

func (r *reader) run(ctx context.Context) {
	for ctx.Err() == nil {
		if r.down.Load() {
			r.registry.HTTP.CloseIdleConnections()
			harness.Sleep(ctx, 5*time.Millisecond)
			continue
		}
		began := time.Now()
		_, err := r.registry.Expect(ctx, http.StatusOK, http.MethodGet, r.path, http.Header{"Accept": {harness.MediaManifest}}, nil)
		if r.down.Load() || ctx.Err() != nil {
			continue
		}
		r.reads++
		r.longest = max(r.longest, harness.Stalls.Elapsed(began))
		if err != nil && len(r.failures) < 10 {
			r.failures = append(r.failures, err.Error())
		}
		harness.Sleep(ctx, harness.FullOrBrief(2*time.Millisecond, 20*time.Millisecond))
	}
}
