package doctor

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// Each timeout is slightly longer than the one nested in it, so that a hang is reported by the code that is closest to
// it. The command takes at most requestTimeout + loadTimeout + checkTimeout, which is 29 s.
const (
	// probeTimeout cancels a check's context. checkTimeout limits the wait for the check, including its cleanup.
	probeTimeout = 8 * time.Second
	checkTimeout = probeTimeout + s3.TidyTime + time.Second
	// clusterTimeout limits a node's diagnosis of all members, and requestTimeout the command's wait for it.
	clusterTimeout = checkTimeout + 3*time.Second
	requestTimeout = clusterTimeout + time.Second
	// loadTimeout limits reading the configuration.
	loadTimeout = time.Second
)

// attempts is how often a request with a short timeout is sent before it counts as failed, because a busy machine is
// sometimes late.
const attempts = 3

// check is one diagnostic check.
type check struct {
	name string
	// waitsFor names the resource to blame if the check hangs.
	waitsFor string
	run      func(context.Context) findings
}

// checker runs checks. If the same check is still running, it waits for that one instead of starting another.
type checker struct{ running singleflight.Group }

// run runs the checks concurrently and returns their findings.
func (c *checker) run(ctx context.Context, checks []check) findings {
	return slices.Concat(parallelMap(checks, func(chk check) findings {
		if out, finished := runShared(ctx, c, chk.name+" "+chk.waitsFor, chk.run); finished {
			return out
		}
		return problem(chk.name, "%s did not respond within %v: check for a hung disk or mount (dmesg)", chk.waitsFor, checkTimeout)
	})...)
}

// runShared runs fn, or joins a running call with the same name, and waits at most checkTimeout. Canceling ctx stops
// neither fn nor the wait, because a check must remove what it has written.
func runShared[T any](ctx context.Context, c *checker, name string, fn func(context.Context) T) (out T, finished bool) {
	done := c.running.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
		defer cancel()
		return fn(ctx), nil
	})
	select {
	case result := <-done:
		out, finished = result.Val.(T)
	case <-time.After(checkTimeout):
	}
	return out, finished
}

// parallelMap calls fn concurrently for all elements and returns the results in the same order.
func parallelMap[In, Out any](all []In, fn func(In) Out) []Out {
	out := make([]Out, len(all))
	var calls sync.WaitGroup
	for i, elem := range all {
		calls.Go(func() { out[i] = fn(elem) })
	}
	calls.Wait()
	return out
}

// callWithTimeout stops waiting for fn after the timeout, even if fn is blocked in a system call. It then leaks the
// goroutine, so only the command, whose process is about to exit, uses it.
func callWithTimeout[T any](ctx context.Context, timeout time.Duration, fn func(context.Context) T) (out T, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
