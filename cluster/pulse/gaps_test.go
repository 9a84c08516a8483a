package pulse

import (
	"testing"
	"time"
)

func TestTimeoutAdaptsToRecentGaps(t *testing.T) {
	const timeout = 800 * time.Millisecond
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var s gapTracker
	for _, c := range []struct {
		after time.Duration
		gap   time.Duration
		want  time.Duration
	}{
		{0, 100 * time.Millisecond, timeout},
		{time.Second, time.Second, 2 * time.Second},
		{30 * time.Second, 200 * time.Millisecond, 2 * time.Second},
		{time.Minute, 500 * time.Millisecond, 2 * time.Second}, // the previous window counts too
		{time.Minute, 100 * time.Millisecond, time.Second},
		{time.Minute, 100 * time.Millisecond, timeout},
		{time.Second, time.Hour, maxTimeoutFactor * timeout}, // limited, however long the machine was unavailable
		{time.Hour, 100 * time.Millisecond, timeout},
	} {
		at = at.Add(c.after)
		s.add(at, c.gap)
		if got := adaptiveTimeout(s.longest(at), timeout); got != c.want {
			t.Errorf("after a silence of %v at %v: patience %v, want %v", c.gap, at.Format(time.TimeOnly), got, c.want)
		}
	}
}
