package clienttools

import (
	"context"
	"maps"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Tally runs pushes and pulls with retries, counts them, and fails the test for unacceptable failures. A push may fail for
// any reason if a retry succeeds; a pull only because its connection broke.
type Tally struct {
	T      testing.TB
	Rounds int
	// Faults, if not nil, is paused for the last attempt of a transfer that has lasted through several faults. On a slow machine, a large
	// transfer can outlast every interval between two faults.
	Faults *Faults

	mu                                        sync.Mutex // guards the counts
	Pushes, Pulls, PushFailures, PullFailures int
}

// BrokenConnectionPattern matches the messages with which clients report a broken connection.
var BrokenConnectionPattern = regexp.MustCompile(`EOF|connection reset|connection refused|broken pipe|closed network connection|server closed`)

// MaxAttempts is how often a push or pull is tried.
const MaxAttempts = 4

// RoundTrip pushes a layout, pulls it into an empty one, and compares the two.
func (y *Tally) RoundTrip(ctx context.Context, c Copier, from *Layout, reference string) {
	y.Push(reference, func() error { return c.Push(ctx, from, reference) })
	var to *Layout
	y.Pull(reference, func() error {
		to = NewLayout(y.T)
		return c.Pull(ctx, reference, to)
	})
	want, err := from.Contents()
	if err != nil {
		y.T.Errorf("%s: %v", reference, err)
		return
	}
	got, err := to.Contents()
	if err != nil {
		y.T.Errorf("%s: pulled: %v", reference, err)
		return
	}
	if !maps.Equal(got, want) {
		y.T.Errorf("%s: pulled %v, pushed %v", reference, got, want)
	}
	to.Remove()
}

// Push runs one push, with retries.
func (y *Tally) Push(reference string, once func() error) {
	failures := y.Retry("push "+reference, once, func(error) bool { return true })
	y.mu.Lock()
	defer y.mu.Unlock()
	y.Pushes++
	y.PushFailures += failures
}

// Pull runs one pull, with retries.
func (y *Tally) Pull(reference string, once func() error) {
	failures := y.Retry("pull "+reference, once, func(err error) bool { return BrokenConnectionPattern.MatchString(err.Error()) })
	y.mu.Lock()
	defer y.mu.Unlock()
	y.Pulls++
	y.PullFailures += failures
}

// Retry calls once until it succeeds and returns the number of failures. A failure that is not excused fails the test, and
// so do too many failures.
func (y *Tally) Retry(description string, once func() error, excused func(error) bool) (failures int) {
	faultsBefore := y.Faults.Count()
	for {
		// Attempts that all fail because of one fault get no pause, because retries must succeed during an outage.
		if failures == MaxAttempts-1 && y.Faults.Count()-faultsBefore > 1 {
			y.T.Logf("%s: faults are paused for the last attempt", description)
			resume := y.Faults.pause()
			defer resume()
		}
		err := once()
		if err == nil {
			return failures
		}
		failures++
		if !excused(err) {
			y.T.Errorf("%s failed, and not because its connection was cut: %v", description, err)
		}
		if failures == MaxAttempts {
			y.T.Errorf("%s failed %d times: %v", description, failures, err)
			return failures
		}
		y.T.Logf("%s: attempt %d: %v", description, failures, err)
	}
}

// ExpectImage pulls a whole image, verifies its content, and checks that the tag points to the digest.
func (y *Tally) ExpectImage(ctx context.Context, r *harness.Client, reference, digest string) {
	repo, tag, _ := strings.Cut(reference, ":")
	defer r.HTTP.CloseIdleConnections()
	y.Pull(reference, func() error {
		got, err := r.PullImage(ctx, repo, tag)
		if err == nil && got != digest {
			y.T.Errorf("%s: the client pushed %s, the tag names %s", reference, digest, got)
		}
		return err
	})
}
