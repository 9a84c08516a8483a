package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	// skewed clocks are not kept by NTP. From tooSkewed on the leeway of tokens is used up, and nodes refuse each other's.
	skewed    = time.Second
	tooSkewed = time.Minute
)

// reading is how far another clock is ahead of this one, give or take doubt.
type reading struct {
	node         string
	ahead, doubt time.Duration
}

// readClock takes the quickest of some answers: each was given at some moment of its round trip.
func readClock(ctx context.Context, now func() time.Time, ask func(context.Context) (time.Time, error)) (best reading, err error) {
	for try := range tries {
		began := now()
		theirs, err := ask(ctx)
		if err != nil {
			return reading{}, err
		}
		if half := now().Sub(began) / 2; try == 0 || half < best.doubt {
			best = reading{ahead: theirs.Sub(began.Add(half)), doubt: half}
		}
	}
	return best, nil
}

// judgeSkew tells of a clock that is off beyond doubt, so that a slow answer is never taken for one.
func judgeSkew(ahead, doubt time.Duration, of string) findings {
	level, way := LevelWarning, "ahead of"
	switch certain := ahead.Abs() - doubt; {
	case certain < skewed:
		return nil
	case certain >= tooSkewed:
		level = LevelProblem
	}
	if ahead < 0 {
		way = "behind"
	}
	return found(level, "clock", "is %v %s the clock of %s: synchronize both with NTP (timedatectl set-ntp true)", ahead.Abs().Round(time.Second), way, of)
}

// judgeClocks holds each clock against the one in the middle, so the odd one is named, whichever node has asked.
func judgeClocks(all []reading) findings {
	if len(all) < 2 {
		return nil
	}
	slices.SortFunc(all, func(a, b reading) int { return cmp.Compare(a.ahead, b.ahead) })
	middle := all[len(all)/2]
	out := ok("clock", "the clocks of %d nodes differ by %v", len(all), (all[len(all)-1].ahead - all[0].ahead).Round(time.Millisecond))
	for _, r := range all {
		out = append(out, judgeSkew(r.ahead-middle.ahead, r.doubt+middle.doubt, middle.node).of(r.node)...)
	}
	return out
}

// storeClock is the only other clock that a node alone has. Its Date is cut off to the second, and servers keep the text for another.
func (p patient) storeClock(ctx context.Context) findings {
	s, err := p.layers()
	if err != nil {
		return nil // the store's own check says it
	}
	r, err := readClock(ctx, p.now, s.Clock)
	if err != nil {
		return note("clock", "not compared: the object store did not report its time")
	}
	return append(ok("clock", "matches the object store's clock"), judgeSkew(-r.ahead-time.Second, r.doubt+time.Second, "the store")...)
}
