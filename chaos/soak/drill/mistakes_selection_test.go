package drill

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// pairBatches is the number of consecutive seeds that cover every pair.
	pairBatches = 12
	// briefPairs is the number of pairs that run if BRIEF is set.
	briefPairs = 3
)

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

func TestSelectionWithMistakesHasEachOfTheirPairsOnce(t *testing.T) {
	pairs := selectPairs(t, 1, "", "exchanged,store-full")
	if want := 2*(len(mistakes)-1) - 1; len(pairs) != want {
		t.Errorf("got %d pairs, want %d: %v", len(pairs), want, pairs)
	}
}

// selectPairs returns the runs that the flags -mistakes.pairs and -mistakes.with select.
func selectPairs(t *testing.T, seed uint64, list, with string) (pairs []string) {
	switch {
	case list == "" && with == "":
		batch := batchOfPairs(seed)
		return harness.FullOrBrief(batch, batch[:briefPairs])
	case list == "", list == "all":
		pairs = allPairs(seed)
	case list == "alone":
		pairs = slices.Sorted(maps.Keys(mistakes))
	default:
		pairs = strings.Split(list, ",")
	}
	if with == "" {
		return pairs
	}
	wanted := parseMistakes(t, with, ",")
	return slices.DeleteFunc(pairs, func(pair string) bool { return !containsAny(strings.Split(pair, "+"), wanted) })
}

func parseMistakes(t *testing.T, list, separator string) []string {
	names := strings.Split(list, separator)
	for _, name := range names {
		if mistakes[name] == nil {
			t.Fatalf("unknown mistake %q, expected one of %v", name, slices.Sorted(maps.Keys(mistakes)))
		}
	}
	return names
}

func containsAny(names, wanted []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(wanted, name) })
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
