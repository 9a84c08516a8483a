package job

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	for b, delays := range map[Backoff][]time.Duration{
		{Initial: 3, Max: 25}: {3, 6, 12, 24, 25, 25},
		{Initial: 3, Max: 12}: {3, 6, 12, 12},
		{Initial: 3, Max: 2}:  {2, 2},
	} {
		var next time.Duration
		for n, want := range delays {
			if next = b.Next(next); next != want || b.Delay(n) != want {
				t.Errorf("%v, step %d: Next = %v, Delay = %v, want %v", b, n, next, b.Delay(n), want)
			}
		}
		for _, n := range []int{62, 64, 1000} {
			if got := b.Delay(n); got != b.Max {
				t.Errorf("%v: Delay(%d) = %v, want the maximum", b, n, got)
			}
		}
	}
}
