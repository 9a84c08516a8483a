package loadgen

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestGapsAreMeasuredFromTheKillToTheNext(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	acks := []time.Time{at(0), at(90), at(100), at(700), at(710), at(1990), at(2000), at(2100)}
	gaps := GapsAfter(acks, []time.Time{at(95), at(1995)}, at(2150))
	want := []time.Duration{1280 * time.Millisecond, 100 * time.Millisecond}
	if !slices.Equal(gaps, want) {
		t.Fatalf("gaps are %v, want %v", gaps, want)
	}
	if got := harness.Percentile([]time.Duration{4, 1, 3, 2}, 50); got != 0 { // nanoseconds round to zero
		t.Fatalf("p50 is %v", got)
	}
	if got := harness.Percentile([]time.Duration{time.Second, time.Minute, time.Hour}, 99); got != time.Hour {
		t.Fatalf("p99 is %v", got)
	}
	if strings.Contains(fmt.Sprint(gaps), "-") {
		t.Fatalf("negative gap: %v", gaps)
	}
}
