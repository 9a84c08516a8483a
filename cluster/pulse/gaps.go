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
func (s *gapTracker) add(at time.Time, d time.Duration) {
	s.rotate(at)
	s.current = max(s.current, d)
}

// longest returns the longest gap in the current and the previous window.
func (s *gapTracker) longest(at time.Time) time.Duration {
	s.rotate(at)
	return max(s.current, s.previous)
}

func (s *gapTracker) rotate(at time.Time) {
	switch age := at.Sub(s.since); {
	case age < window:
		return
	case age < 2*window:
		s.previous = s.current
	default:
		s.previous = 0
	}
	s.current, s.since = 0, at
}
