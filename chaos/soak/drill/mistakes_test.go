package drill

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	mistakesSeed     = flag.Uint64("mistakes.seed", 0, "selects the batch of pairs, their order and their details; 0: a random seed")
	mistakesPairs    = flag.String("mistakes.pairs", "", "replaces the batch: all, alone, or a list such as store-full+key-replaced,exchanged")
	mistakesWith     = flag.String("mistakes.with", "", "selects the pairs with one of these mistakes, such as exchanged,clone-booted")
	mistakesStore    = flag.String("mistakes.store", "directory", "the kind of all stores: directory or s3")
	mistakesParallel = flag.Int("mistakes.parallel", 0, "the number of pairs that run at once; 0: twice the value of -parallel")
)

// collectionTime is how long garbage collection needs to delete a layer that the metadata does not list.
const collectionTime = 7 * time.Second

// TestPairsOfMistakes applies pairs of operator mistakes to three nodes with a replica, a standby and encrypted backups, and then
// follows the advice that Pontoon prints. It checks five rules:
//
//   - M1: Pontoon deletes no acknowledged image.
//   - M2: whenever the status says that a loss is survivable, causing that loss and restoring proves it.
//   - M3: before the mistakes and after the advice, the status says that every loss is survivable. It names each image of which the
//     mistakes destroyed all copies.
//   - M4: production accepts pushes, unless a mistake has taken away its store or its newest state. It serves no image that was
//     pushed to a copy of the cluster.
//   - M5: after a single mistake, the status prints at most three problems, and the first leads to the right procedure.
//
// Silent damage cannot be known before a verification, so `pontoon storage verify` stands in for the schedule after such damage.
// Pontoon must notice every other mistake by itself, within noticeTime.
//
//test:mistakes
func TestPairsOfMistakes(t *testing.T) {
	if *mistakesStore != "directory" && *mistakesStore != "s3" {
		t.Fatalf("unknown store %q, expected directory or s3", *mistakesStore)
	}
	seed := *mistakesSeed
	if seed == 0 {
		seed = 1 + rand.Uint64N(1_000_000)
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, concurrentPairs(t))
	for i, pair := range selectPairs(t, seed, *mistakesPairs, *mistakesWith) {
		var lossesBefore []string
		if i < len(lossKinds) { // All pairs begin with the same sites, so one proof of each loss is enough.
			lossesBefore = append(lossesBefore, lossKinds[(seed+uint64(i))%uint64(len(lossKinds))])
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(pair, func(t *testing.T) { runPair(t, seed, pair, lossesBefore) })
		})
		harness.Sleep(t.Context(), 2*time.Second) // Pairs in lockstep would all need the CPU at once.
	}
	running.Wait()
}

// concurrentPairs returns the number of pairs that run at once. Each pair runs at least four nodes, which lose their leader if
// they get too little CPU time.
func concurrentPairs(t *testing.T) int {
	if *mistakesParallel > 0 {
		return *mistakesParallel
	}
	parallel, err := strconv.Atoi(flag.Lookup("test.parallel").Value.String())
	harness.Must(t, err)
	return 2 * parallel
}

// pairRun is the state of one pair's test.
type pairRun struct {
	t     *testing.T
	pair  string
	seed  uint64
	rng   *rand.Rand
	began time.Time
	dir   string
	keys  backupKeys
	// gateway serves the volumes as buckets. It is nil if the stores are directories.
	gateway *harness.Bucket

	// Clients use the active site. The former site is nil before a failover.
	active, standby, former *site
	// volumes lists every directory to which these sites could write layers.
	volumes []volume
	// bareReplica is the directory that the nodes see while the replica is unmounted.
	bareReplica volume
	yesterday   siteImage
	images      []*ackedImage
	pushes      int
	// remedies undo the reversible mistakes that are still in effect.
	remedies    []remedy
	lastMistake time.Time
	// applied lists the completed mistakes.
	applied []string

	// staging is nil unless a mistake has started that copy of the cluster.
	staging *site
	// foreign lists the images that were pushed to copies.
	foreign []*ackedImage
	// isSevere is set if a copy has tried to compete with production.
	isSevere    bool
	copyStopped time.Time
}

func runPair(t *testing.T, seed uint64, pair string, lossesBefore []string) {
	t.Logf("to repeat: make mistakes STORE=%s SEED=%d PAIRS=%s", *mistakesStore, seed, pair)
	names := parseMistakes(t, pair, "+")
	r := &pairRun{t: t, pair: pair, seed: seed, began: time.Now(), dir: harness.LogDir(t)}
	r.rng = rand.New(harness.RandomReader(fmt.Sprint(seed, pair)))
	if r.fillsVolume() && !harness.CanMount(t) {
		t.Log("NOT RUN: this machine allows no mounts, so no store can be filled")
		return
	}
	r.startSites()
	r.mustProve("before", lossesBefore...)

	for _, name := range names {
		r.logf("mistake: %s", name)
		mistakes[name](r)
		r.lastMistake = time.Now()
		r.applied = append(r.applied, name)
		r.pushToProduction(2)
		if r.rng.IntN(2) == 0 { // Otherwise the second mistake comes before Pontoon can repair the first.
			harness.Sleep(t.Context(), time.Duration(r.rng.Int64N(int64(collectionTime))))
		}
	}
	harness.Sleep(t.Context(), collectionTime-time.Since(r.lastMistake))
	r.pushToProduction(1)
	r.checkNothingDeleted()
	r.verifyAfterDamage()
	r.checkProblems()
	r.proveClaims()
	r.checkProblems() // More jobs may have failed by now.
	if !r.needsOperator() {
		r.waitSurvivable()
	}
	if !r.mayRejectPushes() {
		r.pushToProduction(1)
	}
	if r.staging != nil {
		r.stopCopy(r.staging)
	}

	r.followAdvice()
	r.verifyAfterDamage() // The other mistake may have kept the first verification from reading the damaged store.
	r.followAdvice()
	r.mustPushImages(2)
	harness.Sleep(t.Context(), time.Until(r.copyStopped.Add(holdTime)))
	harness.Sleep(t.Context(), collectionTime)
	r.checkNothingDeleted()
	r.checkLostImagesNamed()
	r.mustProve("after", lossKinds...)
	r.checkImagesServed()
	r.checkNoForeignImages(r.active)
	r.proveFailover()
	r.checkNoForeignImages(r.standby)
	r.checkNothingDeleted()
}

// verifyAfterDamage simulates the scheduled verification. The operator learns its result only from the status.
func (r *pairRun) verifyAfterDamage() {
	if strings.Contains(r.pair, "-damaged") {
		_, _ = r.command(r.active.nodes[0], "storage verify")
	}
}

func (r *pairRun) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%3.0fs %s", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// made reports whether one of the mistakes has been applied.
func (r *pairRun) made(names ...string) bool { return containsAny(r.applied, names) }

// mayRejectPushes reports whether a mistake has taken away production's store or its newest state (M4).
func (r *pairRun) mayRejectPushes() bool {
	if r.former != nil && strings.HasPrefix(r.pair, "replica-") { // The failover has made that replica the store.
		return true
	}
	return r.made("store-unmounted", "store-emptied", "store-full", "exchanged", "data-from-yesterday")
}

func (r *pairRun) fillsVolume() bool { return strings.Contains(r.pair, "-full") }

// startSites starts both sites, and pushes images before and after the moment to which the rollbacks return.
func (r *pairRun) startSites() {
	if *mistakesStore == "s3" {
		r.gateway = harness.NewBucket(r.t, append([]string{"VGW_BUCKET_LINKS=true"}, lowCPU...)...)
	}
	r.keys = newBackupKeys(r.t)
	r.active = r.newSite(r.t, "primary", 3, r.newVolume(), r.newVolume())
	r.active.start()
	r.active.waitReady()
	r.mustPushImages(3)
	r.active.nodes[0].MustCLI("storage", "status", "--wait", "100s")
	r.yesterday = r.capture()
	r.startStandby("standby")
	r.mustPushImages(2 + r.rng.IntN(4))
	r.active.nodes[0].MustCLI("storage", "status", "--wait", "100s")
	r.standby.waitReady()
}

// startStandby starts a standby of the active site. It has three nodes if it will become the active site.
func (r *pairRun) startStandby(name string) {
	nodes := 1
	if r.former == nil && strings.Contains(r.pair, "old-site-returns") {
		nodes = 3
	}
	r.standby = r.newSite(r.t, name, nodes, r.active.replica.volume, r.newVolume())
	r.standby.isStandby = true
	r.standby.start()
}
