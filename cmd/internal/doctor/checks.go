package doctor

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// Each wait is a little longer than the one within it, so that what hangs is named by whoever is nearest to it. The verb takes
// at most askTime + loadTime + checkTime, 29 s.
const (
	// probeTime ends the context of a check, checkTime the wait for it.
	probeTime = 8 * time.Second
	checkTime = probeTime + s3.TidyTime + time.Second
	// clusterTime bounds a node's examination of all members, askTime the verb's wait for that.
	clusterTime = checkTime + 3*time.Second
	askTime     = clusterTime + time.Second
	// loadTime bounds the reading of the configuration.
	loadTime = time.Second
)

// tries is how often a question with little patience is asked before silence counts: a busy machine is late now and then.
const tries = 3

// check is one thing that is looked at.
type check struct {
	name string
	// waitsFor is what hangs if it does not end.
	waitsFor string
	look     func(context.Context) findings
}

// checker runs checks. One that still runs, or hangs, is joined and not begun again.
type checker struct{ running singleflight.Group }

// run runs checks side by side.
func (c *checker) run(ctx context.Context, checks []check) findings {
	return slices.Concat(each(checks, func(one check) findings {
		if out, ended := await(ctx, c, one.name, one.look); ended {
			return out
		}
		return problem(one.name, "%s did not respond within %v: check for a hung disk or mount (dmesg)", one.waitsFor, checkTime)
	})...)
}

// await waits for look at most checkTime. Both go on when ctx ends: what was written must be removed.
func await[T any](ctx context.Context, c *checker, name string, look func(context.Context) T) (out T, ended bool) {
	done := c.running.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTime)
		defer cancel()
		return look(ctx), nil
	})
	select {
	case result := <-done:
		out, ended = result.Val.(T)
	case <-time.After(checkTime):
	}
	return out, ended
}

// each calls fn for all at once, and answers in their order.
func each[In, Out any](all []In, fn func(In) Out) []Out {
	out := make([]Out, len(all))
	var calls sync.WaitGroup
	for i, one := range all {
		calls.Go(func() { out[i] = fn(one) })
	}
	calls.Wait()
	return out
}

// within gives up on fn after a time, also where it waits for the system. It is for the verb, whose process ends then.
func within[T any](ctx context.Context, most time.Duration, fn func(context.Context) T) (out T, err error) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	done := make(chan T, 1)
	go func() { done <- fn(ctx) }()
	select {
	case out = <-done:
		return out, nil
	case <-ctx.Done():
		return out, context.Cause(ctx)
	}
}
