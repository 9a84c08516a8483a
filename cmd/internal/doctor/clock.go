package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	// Clocks that differ by skewWarning are not synchronized by NTP. At skewProblem, the leeway of tokens is used up, and
	// nodes reject each other's tokens.
	skewWarning = time.Second
	skewProblem = time.Minute
)

// clockOffset is how far a node's clock is ahead of the local clock, plus or minus uncertainty.
type clockOffset struct {
	node               string
	ahead, uncertainty time.Duration
}

// measureClock queries another clock several times and uses the fastest response. The uncertainty is half its round trip.
func measureClock(ctx context.Context, now func() time.Time, query func(context.Context) (time.Time, error)) (best clockOffset, err error) {
	for try := range attempts {
		began := now()
		theirs, err := query(ctx)
		if err != nil {
			return clockOffset{}, err
		}
		if half := now().Sub(began) / 2; try == 0 || half < best.uncertainty {
			best = clockOffset{ahead: theirs.Sub(began.Add(half)), uncertainty: half}
		}
	}
	return best, nil
}

// diagnoseSkew reports a clock that is off by more than the uncertainty, so a slow response is never mistaken for skew.
func diagnoseSkew(ahead, uncertainty time.Duration, reference string) findings {
	level, direction := LevelWarning, "ahead of"
	switch certain := ahead.Abs() - uncertainty; {
	case certain < skewWarning:
		return nil
	case certain >= skewProblem:
		level = LevelProblem
	}
	if ahead < 0 {
		direction = "behind"
	}
	return newFinding(level, "clock", "is %v %s the clock of %s: synchronize both with NTP (timedatectl set-ntp true)",
		ahead.Abs().Round(time.Second), direction, reference)
}

// diagnoseClocks compares each clock with the median clock, so the same outlier is reported on whichever node the command
// runs.
func diagnoseClocks(all []clockOffset) findings {
	if len(all) < 2 {
		return nil
	}
	slices.SortFunc(all, func(a, b clockOffset) int { return cmp.Compare(a.ahead, b.ahead) })
	median := all[len(all)/2]
	out := ok("clock", "the clocks of %d nodes differ by %v", len(all), (all[len(all)-1].ahead - all[0].ahead).Round(time.Millisecond))
	for _, offset := range all {
		skew := diagnoseSkew(offset.ahead-median.ahead, offset.uncertainty+median.uncertainty, median.node)
		out = append(out, skew.forNode(offset.node)...)
	}
	return out
}

// checkStoreClock compares the local clock with the object store's, the only other clock that a single node has. The
// store's Date header is truncated to seconds, and servers may cache it for another second.
func (t target) checkStoreClock(ctx context.Context) findings {
	s, err := t.layers()
	if err != nil {
		return nil // the store check reports this
	}
	offset, err := measureClock(ctx, t.now, s.Clock)
	if err != nil {
		return note("clock", "not compared: the object store did not report its time")
	}
	skew := diagnoseSkew(-offset.ahead-time.Second, offset.uncertainty+time.Second, "the store")
	return append(ok("clock", "matches the object store's clock"), skew...)
}
