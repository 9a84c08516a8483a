package blobs

import (
	"context"
	"testing"
	"time"
	"unsafe"
)

// shiftWallClock returns at with its wall clock reading shifted by seconds and its monotonic reading unchanged. Package
// time cannot create such a value, so the function edits the 33-bit seconds field, which must not overflow, and verifies
// the result.
func shiftWallClock(t *testing.T, at time.Time, seconds int64) time.Time {
	t.Helper()
	now := at
	wall := (*uint64)(unsafe.Pointer(&now)) // the first field of time.Time: 1 flag bit, 33 bits of seconds, 30 of nanoseconds
	*wall += uint64(seconds << 30)          // two's complement, so a negative value subtracts
	if off := now.Round(0).Sub(at.Round(0)); now.Sub(at) != 0 || off != time.Duration(seconds)*time.Second {
		t.Fatalf("package time keeps its clocks in another way: %v monotonic, %v by the wall", now.Sub(at), off)
	}
	return now
}

// TestBreakerIgnoresWallClock verifies that the age of the last response does not depend on the wall clock.
func TestBreakerIgnoresWallClock(t *testing.T) {
	probes := 0
	b := NewBreaker(nil, func(context.Context) error { probes++; return nil }, nil)
	check := func(want int, reason string) {
		t.Helper()
		if err := b.Check(t.Context()); err != nil || probes != want {
			t.Errorf("%s: %v after %d probes, want %d", reason, err, probes, want)
		}
	}
	check(1, "nothing was heard yet")
	if b.lastResponse.Load() == nil {
		t.Fatal("the answer was not noted")
	}
	respondedAt := *b.lastResponse.Load()
	if respondedAt == respondedAt.Round(0) { //nolint:staticcheck // not the same instant: whether it has a monotonic clock
		t.Fatal("the time of the answer was noted by the wall clock alone")
	}
	// The offsets are large enough that a pause of the test cannot affect the result.
	b.lastResponse.Store(new(shiftWallClock(t, respondedAt.Add(time.Hour), -2*3600)))
	check(1, "the store has just answered, and the wall clock was set forward")
	b.lastResponse.Store(new(shiftWallClock(t, respondedAt.Add(-time.Hour), 2*3600)))
	check(2, "the store has not answered for an hour, and the wall clock was set back")
	if probedAt := *b.lastResponse.Load(); probedAt == probedAt.Round(0) || probedAt.Before(respondedAt) { //nolint:staticcheck // as above
		t.Errorf("the probe's answer was noted as of %v", probedAt)
	}
}
