package harness

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// StallMonitor records the periods in which this machine ran no process, for example because it is a paused or overloaded
// VM. Tests subtract that time from the time limits that they impose on nodes.
type StallMonitor struct {
	mu        sync.Mutex // guards the fields below
	lastCheck time.Time  // zero before the first observation
	all       []stall    // the stalls of the last hour
	// total is the sum of all stalls, and excused is the number of failures that they excused.
	total   time.Duration
	excused int
}

// stall is one period in which no process ran.
type stall struct {
	end    time.Time
	length time.Duration
}

const (
	stallCheckInterval = 10 * time.Millisecond
	// minStall is the longest scheduling delay that counts as ordinary load.
	minStall = 100 * time.Millisecond
	// LeaseTime is how long a leader stays in office without contact to a majority (see cluster.Config.TimeScale).
	LeaseTime = 250 * time.Millisecond
	// stallRetention is longer than any measurement from which stalls are subtracted.
	stallRetention = time.Hour
)

// Stalls monitors the machine that the tests run on. Main starts it.
var Stalls StallMonitor

// run checks for stalls until the process exits.
func (s *StallMonitor) run() {
	for ; ; time.Sleep(stallCheckInterval) {
		s.observe(time.Now())
	}
}

// observe records a stall if the previous observation is too long ago.
func (s *StallMonitor) observe(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if late := now.Sub(s.lastCheck) - stallCheckInterval; !s.lastCheck.IsZero() && late > minStall {
		s.all = slices.DeleteFunc(s.all, func(entry stall) bool { return now.Sub(entry.end) > stallRetention })
		s.all = append(s.all, stall{now, late})
		s.total += late
	}
	if now.After(s.lastCheck) {
		s.lastCheck = now
	}
}

// Since returns the stalled time since a moment. It makes its own observation, because the caller may be scheduled before
// the monitor's goroutine.
func (s *StallMonitor) Since(from time.Time) time.Duration { return s.between(from, time.Now()) }

func (s *StallMonitor) between(from, now time.Time) (lost time.Duration) {
	s.observe(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range s.all {
		if entry.end.After(from) {
			lost += min(entry.length, entry.end.Sub(from))
		}
	}
	return lost
}

// Elapsed returns the time since began, without stalls.
func (s *StallMonitor) Elapsed(began time.Time) time.Duration {
	return time.Since(began) - s.Since(began)
}

// ExcusesError reports whether a stall explains the failure of a request that started at began. A stall as long as a lease
// causes an election, during which requests fail. Only 503, 429 and network errors are excused; wrong content never is.
func (s *StallMonitor) ExcusesError(t testing.TB, began time.Time, err error) bool {
	var network net.Error
	var statusErr *StatusError
	switch {
	case errors.As(err, &statusErr) && (statusErr.Status == http.StatusServiceUnavailable || statusErr.Status == http.StatusTooManyRequests):
	case errors.As(err, &network), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF): // no response, or an incomplete one
	default:
		return false
	}
	return s.ExcusesElection(t, began, err)
}

// ExcusesElection reports whether a single stall as long as a lease has ended since ten seconds before began. If so, it
// logs the excused failure.
func (s *StallMonitor) ExcusesElection(t testing.TB, began time.Time, description any) bool {
	now := time.Now()
	s.observe(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range s.all {
		if entry.length >= LeaseTime && entry.end.After(began.Add(-10*time.Second)) {
			s.logExcuse(t, entry.length, description)
			return true
		}
	}
	return false
}

// ExcusesDelay reports whether the stalls since a moment add up to more than bound. If so, it logs the excused failure.
func (s *StallMonitor) ExcusesDelay(t testing.TB, from time.Time, bound time.Duration, description any) bool {
	lost := s.Since(from)
	if lost <= bound {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logExcuse(t, lost, description)
	return true
}

// logExcuse counts and logs an excused failure. The caller holds s.mu.
func (s *StallMonitor) logExcuse(t testing.TB, lost time.Duration, description any) {
	s.excused++
	t.Logf("EXCUSED: the machine stalled for %v: %.300v", lost.Round(time.Millisecond), description)
}

func (s *StallMonitor) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("the machine stood still for %v in all, which excused %d failures", s.total.Round(time.Millisecond), s.excused)
}
