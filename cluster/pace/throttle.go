package pace

import (
	"context"
	"time"
)

// Rhythm throttles a long job so that requests get the CPU. Once the job has worked for Stint, it sleeps Times as long as
// it worked, but at least a millisecond and at most Most. A Rhythm is not safe for concurrent use.
type Rhythm struct {
	Stint, Most time.Duration
	Times       int
	// Begun is the time at which the work started or the last sleep ended.
	Begun time.Time
}

// Rest sleeps if the job has worked for long enough. Call it after each step. It returns an error once ctx is done.
func (r *Rhythm) Rest(ctx context.Context) error {
	if worked := time.Since(r.Begun); worked >= r.Stint {
		Sleep(ctx, min(max(time.Duration(r.Times)*worked, time.Millisecond), r.Most))
		r.Begun = time.Now()
	}
	return context.Cause(ctx)
}

// Rest returns a throttle for a job of small steps that starts now; see [Rhythm.Rest]. It limits the job to a thirteenth
// of a core, in bursts that are much shorter than a push.
func Rest(ctx context.Context) func() error { return shortBursts(ctx, 12) }

// RestInteractive is like Rest for a read that a user waits for. It allows a quarter of a core.
func RestInteractive(ctx context.Context) func() error { return shortBursts(ctx, 3) }

func shortBursts(ctx context.Context, times int) func() error {
	r := Rhythm{Stint: time.Millisecond / 2, Times: times, Most: 15 * time.Millisecond, Begun: time.Now()}
	return func() error { return r.Rest(ctx) }
}
