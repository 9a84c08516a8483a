package drill

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	mistakesSeed     = flag.Uint64("mistakes.seed", 0, "selects the batch of pairs, their order and their details; 0: a random seed")
	mistakesPairs    = flag.String("mistakes.pairs", "", "replaces the batch: all, or a list such as store-full+key-replaced,exchanged")
	mistakesParallel = flag.Int("mistakes.parallel", 0, "the number of pairs that run at once; 0: twice the value of -parallel")
)

const (
	// pairBatches is the number of consecutive seeds that cover every pair.
	pairBatches = 7
	// briefPairs is the number of pairs that run if BRIEF is set.
	briefPairs = 3
	// collectionTime is how long garbage collection needs to delete a layer that the metadata does not list.
	collectionTime = 7 * time.Second
)

// TestPairsOfMistakes applies pairs of operator mistakes to three nodes with a replica, a standby and encrypted backups, and then
// follows the advice that Pontoon prints. It checks three rules:
//
//   - M1: Pontoon deletes no acknowledged image.
//   - M2: whenever the status says that a loss is survivable, causing that loss and restoring proves it.
//   - M3: before the mistakes and after the advice, the status says that every loss is survivable. It names each image of which the
//     mistakes destroyed all copies.
//
// Silent damage cannot be known before a verification, so `pontoon storage verify` stands in for the schedule after such damage.
// Pontoon must notice every other mistake by itself, within noticeTime.
//
//test:mistakes
func TestPairsOfMistakes(t *testing.T) {
	seed := *mistakesSeed
	if seed == 0 {
		seed = 1 + rand.Uint64N(1_000_000)
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, concurrentPairs(t))
	for _, pair := range selectPairs(seed) {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(pair, func(t *testing.T) { runPair(t, seed, pair) })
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

func TestConsecutiveSeedsCoverEveryPair(t *testing.T) {
	for first := range uint64(2 * pairBatches) {
		covered := map[string]bool{}
		for seed := first; seed < first+pairBatches; seed++ {
			for _, pair := range batchOfPairs(seed) {
				a, b, _ := strings.Cut(pair, "+")
				covered[min(a, b)+"+"+max(a, b)] = true
			}
		}
		if want := len(mistakes) * (len(mistakes) - 1) / 2; len(covered) != want {
			t.Errorf("the seeds from %d cover %d of %d pairs", first, len(covered), want)
		}
	}
}

//test:mistakes
func TestRecordListsEveryMistake(t *testing.T) {
	record, err := os.ReadFile(harness.RepoPath("chaos/RECORD.md"))
	harness.Must(t, err)
	for name := range mistakes {
		if !strings.Contains(string(record), "`"+name+"`") {
			t.Errorf("RECORD.md does not list %s", name)
		}
	}
}

func selectPairs(seed uint64) []string {
	switch *mistakesPairs {
	case "":
		batch := batchOfPairs(seed)
		return harness.FullOrBrief(batch, batch[:briefPairs])
	case "all":
		return allPairs(seed)
	}
	return strings.Split(*mistakesPairs, ",")
}

// allPairs returns each pair as "first+second". The seed decides which mistake is the first; seed+pairBatches gives the other order.
func allPairs(seed uint64) (pairs []string) {
	names := slices.Sorted(maps.Keys(mistakes))
	fixed := rand.New(harness.RandomReader("pairs"))
	for i, a := range names {
		for _, b := range names[i+1:] {
			orders := []string{a + "+" + b, b + "+" + a}
			pairs = append(pairs, orders[(fixed.Uint64N(2)+seed/pairBatches)%2])
		}
	}
	fixed.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	return pairs
}

func batchOfPairs(seed uint64) []string {
	pairs, batch := allPairs(seed), int(seed%pairBatches)
	return pairs[batch*len(pairs)/pairBatches : (batch+1)*len(pairs)/pairBatches]
}

// pairRun is the state of one pair's test.
type pairRun struct {
	t     *testing.T
	pair  string
	rng   *rand.Rand
	began time.Time
	dir   string
	keys  backupKeys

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
}

func runPair(t *testing.T, seed uint64, pair string) {
	t.Logf("to repeat: make mistakes SEED=%d PAIRS=%s", seed, pair)
	names := strings.Split(pair, "+")
	for _, name := range names {
		if mistakes[name] == nil {
			t.Fatalf("unknown mistake %q, expected one of %v", name, slices.Sorted(maps.Keys(mistakes)))
		}
	}
	r := &pairRun{t: t, pair: pair, rng: rand.New(harness.RandomReader(fmt.Sprint(seed, pair))), began: time.Now(), dir: harness.LogDir(t)}
	if r.fillsVolume() && !harness.CanMount(t) {
		t.Log("NOT RUN: this machine allows no mounts, so no store can be filled")
		return
	}
	r.startSites()
	// All pairs begin with the same sites, so each proves one of the losses.
	r.mustProve("before", lossKinds[r.rng.IntN(len(lossKinds))])

	for _, name := range names {
		r.logf("mistake: %s", name)
		mistakes[name](r)
		r.lastMistake = time.Now()
		r.pushImages(r.active, 2)
		if r.rng.IntN(2) == 0 { // Otherwise the second mistake comes before Pontoon can repair the first.
			harness.Sleep(t.Context(), time.Duration(r.rng.Int64N(int64(collectionTime))))
		}
	}
	harness.Sleep(t.Context(), collectionTime-time.Since(r.lastMistake))
	r.pushImages(r.active, 1)
	r.checkNothingDeleted()
	r.verifyAfterDamage()
	r.proveClaims()

	r.followAdvice()
	r.verifyAfterDamage() // The other mistake may have kept the first verification from reading the damaged store.
	r.followAdvice()
	r.mustPushImages(2)
	harness.Sleep(t.Context(), collectionTime)
	r.checkNothingDeleted()
	r.checkLostImagesNamed()
	r.mustProve("after", lossKinds...)
	r.checkImagesServed()
	r.proveFailover()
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

func (r *pairRun) fillsVolume() bool { return strings.Contains(r.pair, "-full") }

// startSites starts both sites, and pushes images before and after the moment to which the rollbacks return.
func (r *pairRun) startSites() {
	r.keys = newBackupKeys(r.t)
	r.active = r.newSite(r.t, "primary", 3, r.newVolume(), r.newVolume())
	r.active.start()
	r.active.waitReady()
	r.mustPushImages(3)
	r.active.nodes[0].MustCLI("storage", "status", "--wait", "100s")
	r.yesterday = r.active.capture()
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
