package pulse

import "time"

// window is the minimum time for which a gap is remembered. The maximum is twice that.
const window = time.Minute

// gapTracker tracks the longest gap of the last one or two windows. It is not safe for concurrent use.
type gapTracker struct {
	current, previous time.Duration
	since             time.Time
}

// add records a gap of length d that ended at the given time.
func (g *gapTracker) add(at time.Time, d time.Duration) {
	g.rotate(at)
	g.current = max(g.current, d)
}

// longest returns the longest gap in the current and the previous window.
func (g *gapTracker) longest(at time.Time) time.Duration {
	g.rotate(at)
	return max(g.current, g.previous)
}

func (g *gapTracker) rotate(at time.Time) {
	switch age := at.Sub(g.since); {
	case age < window:
		return
	case age < 2*window:
		g.previous = g.current
	default:
		g.previous = 0
	}
	g.current, g.since = 0, at
}
