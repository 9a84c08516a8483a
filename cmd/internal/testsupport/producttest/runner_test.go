package producttest

import (
	"cmp"
	"flag"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

const (
	// fixedSeeds take several minutes of CPU time. README.md explains how to choose them.
	fixedSeeds = "1,2,5,10,14,16,17,18,22,23,28,30,31,35,42,51,52,55,64,65,210,10028,10032,10098,10232,20008,20024,20406,20475,20030," +
		"20259,30151,30443,40053,40278,40410,60057,60170,60202,70014,70016,70046,70052,70069,80022,80274,80719,80727,80862,90003"
	stepsPerSeed = 120
	// coverageSeeds is the number of new seeds from which a search must meet the coverage checks, as the fixed seeds do.
	coverageSeeds    = 1000
	progressInterval = 30 * time.Second
	// shrinkTime limits the shrinking of a failure, so that it is saved before a job's time limit.
	shrinkTime = 4 * time.Minute
)

var (
	seedsFlag    = flag.String("product.seeds", "", "seeds to run instead of the fixed ones, such as 7,20-29")
	durationFlag = flag.Duration("product.duration", 0, "run consecutive seeds for this long")
	seedFlag     = flag.Uint64("product.seed", 0, "first seed of -product.duration; 0 chooses a new one")
	firstFlag    = flag.Bool("product.first", false, "stop at the first failure")
	shrinkFlag   = flag.Int("product.shrink", 300, "maximum number of runs that shrink one failure")
	saveFlag     = flag.String("product.save", "", "directory that receives the steps of each distinct failure")
)

// TestSeeds compares the product with the model.
//
//test:product
//test:replay
func TestSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	s := &seedSearch{
		t: t, began: time.Now(), printed: time.Now(), failed: map[string][]uint64{},
		accepted: map[string]int{}, rejected: map[string]int{}, pairs: map[[2]string]int{}, methods: map[string]bool{},
	}
	var workers errgroup.Group
	workers.SetLimit(runtime.GOMAXPROCS(0))
	for seed := range selectedSeeds(t) {
		if *firstFlag && t.Failed() {
			break
		}
		workers.Go(func() error { return s.run(seed) })
	}
	if err := workers.Wait(); err != nil {
		t.Error(err)
	}
	isFixed := *seedsFlag == "" && *durationFlag == 0
	if !t.Failed() && (isFixed || s.seeds >= coverageSeeds) {
		gaps := slices.Concat(kindGaps(s.accepted), pairGaps(model.Features(), s.pairs), methodGaps(adminMethods(), s.methods, excusedMethods))
		for _, gap := range append(gaps, claimGaps(s.accepted)...) {
			t.Error(gap)
		}
	}
	s.printSummary()
}

func selectedSeeds(t *testing.T) iter.Seq[uint64] {
	if *durationFlag > 0 {
		return func(yield func(uint64) bool) {
			seed, end := cmp.Or(*seedFlag, uint64(time.Now().UnixMilli())), time.Now().Add(*durationFlag)
			t.Logf("the first seed is %d", seed)
			for time.Now().Before(end) && yield(seed) {
				seed++
			}
		}
	}
	var seeds []uint64
	for part := range strings.SplitSeq(cmp.Or(*seedsFlag, fixedSeeds+","+fixedClaimSeeds), ",") {
		from, to, _ := strings.Cut(part, "-")
		first, firstErr := strconv.ParseUint(from, 10, 63)
		last, lastErr := strconv.ParseUint(cmp.Or(to, from), 10, 63)
		if firstErr != nil || lastErr != nil || last < first || last-first >= 1e6 {
			t.Fatalf("-product.seeds: got %q, expected a seed or a range of up to a million seeds, such as 20-29", part)
		}
		for seed := first; seed <= last; seed++ {
			seeds = append(seeds, seed)
		}
	}
	return slices.Values(seeds)
}

// seedSearch runs seeds and adds up their results.
type seedSearch struct {
	t     *testing.T
	began time.Time

	mu                 sync.Mutex // guards the fields below
	printed            time.Time
	seeds              int
	accepted, rejected map[string]int
	pairs              map[[2]string]int
	methods            map[string]bool
	covering           []uint64            // seeds that were the first to cover a kind, a pair or a method
	failed             map[string][]uint64 // seeds by the class of their failure
}

// run runs a seed. It shrinks and reports the first failure of each class.
func (s *seedSearch) run(seed uint64) error {
	ops := model.Generate(seed, stepsPerSeed)
	result := runInNewProcess(s.t.Context(), ops)
	if !s.add(seed, result) {
		return nil
	}
	s.t.Errorf("seed %d fails at step %d: %s", seed, result.Failure.Steps, result.Failure.Class)
	began := time.Now()
	ops, failure := shrinkSteps(ops, result.Failure, *shrinkFlag, func(ops []model.Op) *runFailure {
		if time.Since(began) > shrinkTime {
			return nil
		}
		return runInNewProcess(s.t.Context(), ops).Failure
	})
	file := formatSteps(fmt.Sprintf("seed %d, shrunk to %d steps: %s\n%s", seed, len(ops), failure.Class, failure.Detail), ops)
	s.t.Logf("\n%s", file)
	if *saveFlag == "" {
		return nil
	}
	if err := os.MkdirAll(*saveFlag, 0o755); err != nil {
		return err
	}
	path := filepath.Join(*saveFlag, fmt.Sprintf("seed-%d.steps", seed))
	s.t.Logf("to see the logs of the servers: go test ./cmd/internal/testsupport/producttest -run TestReplay -product.file=%s", path)
	return os.WriteFile(path, file, 0o644)
}

// add records a result, and reports whether it is a failure to shrink.
func (s *seedSearch) add(seed uint64, r runResult) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds++
	covered := s.covered()
	for kind, n := range r.Accepted {
		s.accepted[kind] += n
	}
	for kind, n := range r.Rejected {
		s.rejected[kind] += n
	}
	for _, pair := range r.Pairs {
		s.pairs[pair]++
	}
	for _, method := range r.Methods {
		s.methods[method] = true
	}
	if s.covered() > covered {
		s.covering = append(s.covering, seed)
	}
	if time.Since(s.printed) >= progressInterval {
		s.printProgress()
	}
	if r.Failure == nil {
		return false
	}
	class := r.Failure.Class
	s.failed[class] = append(s.failed[class], seed)
	if len(s.failed[class]) > 1 {
		s.t.Logf("seed %d also fails at step %d: %s", seed, r.Failure.Steps, r.Failure.Detail)
	}
	return len(s.failed[class]) == 1 && (!*firstFlag || len(s.failed) == 1)
}

func (s *seedSearch) covered() int { return len(s.accepted) + len(s.pairs) + len(s.methods) }

func (s *seedSearch) printProgress() {
	writes := 0
	for _, n := range s.accepted {
		writes += n
	}
	s.printed = time.Now()
	s.t.Logf("%v: %d seeds, %d accepted writes, %d distinct failures", time.Since(s.began).Round(time.Second), s.seeds, writes, len(s.failed))
}

func (s *seedSearch) printSummary() {
	table := "writes by kind, accepted/rejected:"
	for _, f := range model.Features() {
		table += "\n" + f.Name + ":"
		for _, k := range f.Kinds {
			if isWrite(k) {
				table += fmt.Sprintf("  %s %d/%d", k.Name, s.accepted[k.Name], s.rejected[k.Name])
			}
		}
	}
	table += "\ndrills, inflicted/not promised at first:"
	for _, kind := range drillKinds() {
		table += fmt.Sprintf("  %s %d/%d", kind, s.accepted[kind], s.rejected[kind])
	}
	table += "\nclaims, exercised/rejected:"
	for _, name := range claimCases() {
		table += fmt.Sprintf("  %s %d/%d", name, s.accepted[claimKey(name)], s.rejected[claimKey(name)])
	}
	s.t.Log(table)
	s.t.Logf("%d pairs of features touched the same image; %d of %d admin methods were called",
		len(s.pairs), len(s.methods), len(adminMethods()))
	rarest := slices.SortedFunc(maps.Keys(s.pairs), func(a, b [2]string) int { return cmp.Compare(s.pairs[a], s.pairs[b]) })
	for _, pair := range rarest[:min(len(rarest), 3)] {
		s.t.Logf("rare pair: %s and %s, in %d seeds", pair[0], pair[1], s.pairs[pair])
	}
	s.t.Logf("these seeds alone have the same coverage: %v", s.covering)
	for _, class := range slices.Sorted(maps.Keys(s.failed)) {
		seeds := slices.Sorted(slices.Values(s.failed[class]))
		s.t.Logf("%d seeds fail, first %v: %s", len(seeds), seeds[:min(len(seeds), 10)], class)
	}
	s.printProgress()
}
