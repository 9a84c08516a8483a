package loadgen

import (
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Rounds holds the latencies of one scenario, with an element for each round.
type Rounds [][]time.Duration

// Add appends the latencies of a probe as a round.
func (r *Rounds) Add(p *Probe) { *r = append(*r, p.LatenciesDuring(time.Time{}, time.Now())) }

// Compare describes the latencies as multiples of a baseline whose rounds alternated with those of r. The result is the ratio over
// all requests. One stall of the disk can decide a p99, so the p99 of the single rounds follows, and shows the spread.
func (r Rounds) Compare(baseline Rounds) string {
	all, usual := slices.Concat(r...), slices.Concat(baseline...)
	text := fmt.Sprintf("%d requests, %d in the baseline", len(all), len(usual))
	for _, p := range []int{50, 90, 99} {
		base := harness.Percentile(usual, p)
		text += fmt.Sprintf("; p%d %.2f times %v", p, float64(harness.Percentile(all, p))/float64(base), base)
	}
	return fmt.Sprintf("%s; p99 of a round: %s, in the baseline: %s", text, r.spread(), baseline.spread())
}

// spread describes the median and the range of the rounds' p99.
func (r Rounds) spread() string {
	var p99s []time.Duration
	for _, round := range r {
		p99s = append(p99s, harness.Percentile(round, 99))
	}
	return fmt.Sprintf("median %v (%v to %v)", harness.Percentile(p99s, 50), slices.Min(p99s), slices.Max(p99s))
}
