// Package pace aligns periodic timers and throttles background work.
//
// Waking up costs an idle node far more CPU than the checks that it then runs. Ticks therefore fall on wall-clock
// multiples of their interval, on every node. A node wakes once for all of its periodic checks, and calls between nodes
// arrive together.
//
// # Non-guarantees
//
//   - A tick may be up to half an interval early or late.
//   - Two nodes may tick at different times, so correctness must not depend on the alignment.
package pace

import (
	"context"
	"time"
)

// Next returns the time until the next aligned tick of interval d. The result is between 0.5 and 1.5 times d.
func Next(d time.Duration) time.Duration {
	now := time.Now()
	next := now.Truncate(d).Add(d).Sub(now)
	if next < d/2 {
		next += d
	}
	return next
}

// Wait blocks until the next aligned tick of interval d. It returns false if ctx is done first.
func Wait(ctx context.Context, d time.Duration) bool { return Sleep(ctx, Next(d)) }

// Sleep blocks for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes the goroutine that receives from c. It never blocks: if the buffer is full, a signal is already pending.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
