package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	chaosDuration = flag.Duration("chaos.duration", 0, "how long TestChaos does harm; 0: about 25 s with the few faults of make check")
	chaosSeed     = flag.Uint64("chaos.seed", 0, "of the faults of TestChaos; 0: a new one, which is printed")
	chaosDir      = flag.String("chaos.dir", "", "output folder of TestChaos; empty: one in the folder for temporary files, with the seed in its name")
	chaosFaults   = flag.String("chaos.faults", "", "only these faults, with commas between; empty: all that have a weight")
	chaosBalanced = flag.Bool("chaos.balanced", false, "measure availability: no client of TestChaos asks a node itself, all go through HAProxy, and no two faults overlap")
	chaosPauses   = flag.Int("chaos.pauses", 1, "factor for the pauses of the busiest clients and of polling; a higher one lowers the load")
	chaosRegions  = flag.Int("chaos.regions", 1, "1, or 3 for distant regions that each have a store")
	chaosShared   = flag.Bool("chaos.shared", false, "with -chaos.regions=3: all regions share one store")
	chaosScale    = flag.Float64("chaos.scale", 2, "multiplier for the recovery limit of ten seconds: servers, clients and checkers share a machine")
)

func hasRegions() bool { return *chaosRegions == harness.RegionCount }

func hasRegionStores() bool { return hasRegions() && !*chaosShared }

const (
	// recoveryLimit is the time after the last fault within which the cluster must work again (I11).
	recoveryLimit = 10 * time.Second
	// calmTime is how long a healthy cluster is left undisturbed before the next storm.
	calmTime = 3 * time.Second
	// quickTime, quickMaxTime and quickFaults define the short run of make check.
	quickTime    = 15 * time.Second
	quickMaxTime = 3 * time.Minute
	quickFaults  = "kill-leader,pause-leader,kill-node"
	// maxOperations limits the number of operations that the history holds in memory.
	maxOperations = 500_000
)

// TestChaos injects faults into a cluster under a mixed workload, and checks the clients' history against the registry's
// guarantees. The package comment explains how it works and how to repeat a run.
//
//test:chaos
func TestChaos(t *testing.T) {
	t.Parallel()
	r := newChaosRun(t)
	defer r.abort()
	r.start()
	for r.ctx.Err() == nil && r.needsMoreStorms() {
		s := r.nemesis.plan.next()
		r.nemesis.storm(r.ctx, s)
		r.checkRecovery()
	}
	r.stopWorkload()
	r.finalChecks()
}

// chaosRun is the state of one run of TestChaos.
type chaosRun struct {
	t           testing.TB
	testbed     *testbed
	workload    *workload
	nemesis     *nemesis
	watcher     *watcher
	gc          *collector
	epochs      *epochRunner
	images      *imagePool
	ctx         context.Context // canceled to stop the workload
	stop        context.CancelFunc
	stopCleanup context.CancelFunc // stops the deletion of what the workload wrote
	group       sync.WaitGroup
	sweeps      sync.WaitGroup
	duration    time.Duration
	quick       bool
	began       time.Time
	took        time.Duration // duration of the workload
	ended       bool          // the run completed normally
	healed      []time.Duration
	history     *os.File
	effects     []check.Effect // the event log at the end (I9)
	configured  uint64         // the log index at which the configuration was complete
	trimmed     bool           // the oldest events are no longer kept
}

func newChaosRun(t *testing.T) *chaosRun {
	t.Helper()
	r := &chaosRun{t: t, duration: *chaosDuration, quick: *chaosDuration == 0}
	if *chaosRegions != 1 && !hasRegions() {
		t.Fatalf("-chaos.regions: got %d, want 1 or %d", *chaosRegions, harness.RegionCount)
	}
	names, given := *chaosFaults, *chaosSeed
	if r.quick {
		r.duration = quickTime
		if names == "" {
			names = quickFaults
		}
	}
	if given == 0 {
		given = rand.Uint64N(1 << 32)
	}
	named := *chaosDir
	if r.quick && named == "" {
		named = harness.LogDir(t) // kept only if the test fails
	}
	verdict.ran, verdict.Verdict = true, check.Verdict{Seed: given, Void: []string{"it did not end"}}
	dir := createRunDir(t, named, given)
	t.Logf("seed %d: -chaos.seed=%d -chaos.duration=%v repeats the same faults; the output of the run is in %s",
		given, given, r.duration, dir)
	kinds, err := selectFaults(faults(), names)
	if err != nil {
		t.Fatal(err)
	}
	if names == "" {
		kinds = slices.DeleteFunc(kinds, func(f fault) bool { return given < f.firstSeed })
	}
	for i := range kinds {
		kinds[i].exclusive = kinds[i].exclusive || *chaosBalanced
	}
	r.testbed = newTestbed(t, dir, given, kinds)
	if r.history, err = os.Create(filepath.Join(dir, "history.jsonl")); err != nil {
		t.Fatal(err)
	}
	h := check.NewHistory(r.history, given, maxOperations)
	r.workload = &workload{testbed: r.testbed, history: h, judgement: check.NewJudgement()}
	r.nemesis = &nemesis{testbed: r.testbed, plan: newPlan(given, kinds), history: h, missed: map[string]int{}, kinds: map[string]int{}}
	r.images = newImagePool()
	r.gc = &collector{workload: r.workload, binary: harness.Binary(t), failed: map[string]int{}}
	t.Cleanup(r.close) // runs before the processes are killed
	return r
}

// selectFaults returns the faults with the comma-separated names, or all faults that have a weight.
func selectFaults(all []fault, names string) ([]fault, error) {
	all = slices.DeleteFunc(all, fault.isUnsupported)
	if names == "" {
		return slices.DeleteFunc(all, func(f fault) bool { return f.weight == 0 }), nil
	}
	var kinds []fault
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(f fault) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-chaos.faults: got %q, there is no such fault with these regions and stores", name)
		}
		kind := all[i]
		kind.weight = max(1, kind.weight)
		kinds = append(kinds, kind)
	}
	return kinds, nil
}

// start starts the workload.
func (r *chaosRun) start() {
	r.t.Helper()
	r.ctx, r.stop = context.WithCancel(context.Background())
	janitor := r.workload.newClient(0)
	r.configurePolicies(janitor)
	fixed := smallManifest("fixed", 0)
	if !r.poll(harness.SettleTimeout, func(ctx context.Context) bool {
		_, err := exchange(ctx, janitor.client, "https://"+r.testbed.cluster.BalancerAddr,
			putManifest("fixed", harness.DigestOf(fixed), fixed))
		return err == nil && janitor.pushBlob(ctx, "fixed", harness.EmptyConfig) && janitor.put(ctx, "fixed", fixed)
	}) {
		r.t.Fatal("the first push does not succeed")
	}
	r.watcher = newWatcher(r.workload, "/v2/fixed/manifests/"+harness.DigestOf(fixed))
	first := newEpoch(1)
	if !r.poll(harness.SettleTimeout, func(ctx context.Context) bool { return first.open(ctx, janitor) }) {
		r.t.Fatal("the first epoch did not start")
	}
	r.epochs = &epochRunner{workload: r.workload, ended: make(chan *epoch, maxUncheckedEpochs), checked: make(chan *epoch, maxUncheckedEpochs), janitor: janitor, current: first}
	r.began = time.Now()
	id := 0
	come := func(count int, what func(v *workloadClient, i int)) {
		for i := range count {
			id++
			v := r.workload.newClient(id)
			r.group.Go(func() { defer v.close(); what(v, i) })
		}
	}
	come(tagWorkers, func(v *workloadClient, _ int) { r.epochs.work(r.ctx, v, tagPause, (*workloadClient).tags) })
	come(setWorkers, func(v *workloadClient, _ int) { r.epochs.work(r.ctx, v, tagPause, (*workloadClient).sets) })
	come(lockWorkers, func(v *workloadClient, _ int) { r.epochs.work(r.ctx, v, 4*tagPause, (*workloadClient).locks) })
	come(imageWorkers, func(v *workloadClient, i int) { v.runOwner(r.ctx, r.images, i) })
	come(imagePullers, func(v *workloadClient, _ int) { v.runPuller(r.ctx, r.images) })
	come(2, func(v *workloadClient, _ int) { v.runLister(r.ctx, r.images) })
	come(1, func(v *workloadClient, _ int) { v.runReferrers(r.ctx) })
	come(len(grantKinds), func(v *workloadClient, i int) { v.runRevocations(r.ctx, i) })
	come(2, func(v *workloadClient, _ int) { v.runProtectedTags(r.ctx) })
	come(2, func(v *workloadClient, _ int) { v.runQuota(r.ctx, tagQuotaRepo) })
	come(2, func(v *workloadClient, _ int) { v.runQuota(r.ctx, byteQuotaRepo) })
	come(1, func(v *workloadClient, _ int) { v.runRetainedTags(r.ctx) })
	come(1, func(v *workloadClient, _ int) { v.runMirroredTags(r.ctx) })
	r.group.Go(r.requestRetention)
	r.group.Go(func() { r.watcher.run(r.ctx) })
	r.group.Go(func() { r.gc.run(r.ctx) })
	if r.testbed.replica != nil {
		r.group.Go(func() { r.watchReplica(r.ctx) })
	}
	if hasRegionStores() {
		// The copies are watched until the test ends, because the final checks also collect garbage.
		var watching sync.WaitGroup
		watching.Go(func() { r.watchCopies(r.t.Context()) })
		r.t.Cleanup(watching.Wait)
	}
	r.group.Go(func() { r.epochs.rotate(r.ctx) })
	r.sweeps.Go(r.epochs.checkEpochs)
	// The cleanup outlasts the run, because it can only finish once all faults are healed.
	ctx, giveUp := context.WithTimeout(context.Background(), r.duration+20*time.Minute)
	r.stopCleanup = giveUp
	r.sweeps.Go(func() {
		defer giveUp()
		r.epochs.sweep(ctx)
	})
	harness.Sleep(r.ctx, calmTime)
}

// needsMoreStorms reports whether the run continues. A short run continues until it has exercised everything, which takes
// longer on a slow machine or with regions.
func (r *chaosRun) needsMoreStorms() bool {
	elapsed := time.Since(r.began)
	return elapsed < r.duration || (elapsed < quickMaxTime && !r.exercisedEnough())
}

// exercisedEnough reports whether every kind of load and at least one fault has occurred. Otherwise the run proves nothing.
func (r *chaosRun) exercisedEnough() bool {
	if r.watcher == nil {
		return false
	}
	for _, f := range r.workload.policies.findings() {
		if f.Judged+f.Broken == 0 && f.Rule != "I20 convergence" { // convergence is checked at the end
			return false
		}
	}
	r.images.mu.Lock()
	count := r.images.count
	r.images.mu.Unlock()
	r.gc.mu.Lock()
	keys := r.gc.keys
	r.gc.mu.Unlock()
	r.watcher.mu.Lock()
	asked := r.watcher.sentinelReads
	r.watcher.mu.Unlock()
	return r.nemesis.done > 0 && count.pulls > 0 && count.again > 0 && keys > 0 && asked > 0
}

// put pushes a manifest by digest.
func (v *workloadClient) put(ctx context.Context, repo string, body []byte) bool {
	_, o := v.do(ctx, check.Operation{Class: check.PutManifest, Kind: "put", Repo: "anchors", Key: repo, Input: harness.DigestOf(body)},
		request{method: http.MethodPut, path: "/v2/" + repo + "/manifests/" + harness.DigestOf(body), header: contentType(harness.MediaManifest), body: body})
	return o.Status == http.StatusCreated
}

// poll polls the condition until it is true or the time is up, and returns its last result.
func (r *chaosRun) poll(during time.Duration, holds func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), during)
	defer cancel()
	for ctx.Err() == nil {
		if holds(ctx) {
			return true
		}
		pause(ctx, 50*time.Millisecond)
	}
	return false
}

// expectStatus returns a function that turns any other status into an error.
func expectStatus(status int) func(harness.Response, error) error {
	return func(a harness.Response, err error) error {
		if err == nil && a.Status != status {
			err = fmt.Errorf("responded with %d, want %d: %.200s", a.Status, status, a.Body)
		}
		return err
	}
}

// stopWorkload stops the workload and waits for it.
func (r *chaosRun) stopWorkload() {
	r.t.Helper()
	if r.stop == nil {
		return
	}
	r.stop()
	r.group.Wait()
	if r.took == 0 {
		r.took = time.Since(r.began)
	}
	r.sweeps.Wait()
}

// abort stops the workload of a run that failed early. It must do so before the processes are killed, which is not the
// product's fault.
func (r *chaosRun) abort() {
	if !r.ended && r.stopCleanup != nil {
		r.stopCleanup()
	}
	r.stopWorkload()
}
