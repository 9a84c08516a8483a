package health_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/health"
)

var errFull = errors.New("disk full")

// inJob calls test as a job, in simulated time.
func inJob(t *testing.T, test func(context.Context, *testing.T, *health.Registry)) {
	synctest.Test(t, func(t *testing.T) {
		r := &health.Registry{}
		_ = r.Run(t.Context(), "backup", true, func(ctx context.Context) error {
			test(ctx, t, r)
			return nil
		})
		if s := r.Status(t.Context()); len(s) > 0 {
			t.Errorf("a finished job is listed: %v", s)
		}
	})
}

// expectAfter waits for d, and then compares the problems of the only job.
func expectAfter(t *testing.T, r *health.Registry, d time.Duration, want ...string) {
	t.Helper()
	<-time.After(d)
	var got []string
	for _, p := range r.Status(t.Context())[0].Problems {
		got = append(got, p.Message)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the problems %q, want %q", got, want)
	}
}

// HEALTH-1
func TestAJobWithoutProgressIsOverdue(t *testing.T) {
	const overdue = "overdue, and no progress since 2000-01-01T"
	inJob(t, func(ctx context.Context, t *testing.T, r *health.Registry) {
		expectAfter(t, r, time.Minute, overdue+"00:00:00Z")
		due := time.Now().Add(time.Hour)
		health.Done(ctx, nil, due)
		expectAfter(t, r, time.Hour+30*time.Second)
		health.Schedule(ctx, time.Time{}, due) // not progress
		expectAfter(t, r, 30*time.Second, overdue+"01:01:00Z")
		for range 4 {
			health.Progress(ctx)
			expectAfter(t, r, 30*time.Second)
		}
		health.Allow(ctx, time.Hour)
		expectAfter(t, r, time.Hour)
		expectAfter(t, r, time.Minute, overdue+"02:04:00Z")
		health.Done(ctx, nil, time.Time{})
		expectAfter(t, r, time.Hour)
		health.Progress(ctx)
		expectAfter(t, r, time.Minute, overdue+"03:05:00Z")
	})
}

// HEALTH-2
func TestAnErrorLastsUntilItsPartSucceeds(t *testing.T) {
	inJob(t, func(ctx context.Context, t *testing.T, r *health.Registry) {
		health.Done(health.Part(ctx, "log"), errFull, time.Time{})
		expectAfter(t, r, 3*time.Second)
		health.Done(health.Part(ctx, "log"), errFull, time.Time{})
		health.Done(ctx, nil, time.Time{})
		expectAfter(t, r, 3*time.Second, "log: disk full")
		health.Done(health.Part(ctx, "log"), nil, time.Time{})
		expectAfter(t, r, 0)

		mirror, remove := context.WithCancel(ctx)
		health.Done(health.Part(mirror, "east"), errFull, time.Time{})
		expectAfter(t, r, time.Hour, "east: disk full")
		remove()
		expectAfter(t, r, 0)
	})
}

func TestJoinedErrorsAreSeparateProblems(t *testing.T) {
	inJob(t, func(ctx context.Context, t *testing.T, r *health.Registry) {
		health.Watch(ctx, func(context.Context) error {
			return errors.Join(errFull, errFull, fmt.Errorf("%w: %w", context.Canceled, health.Advise(errFull, "free space")))
		})
		want := []health.Problem{{Message: "disk full"}, {Message: "context canceled: disk full", Advice: "free space"}}
		if got := r.Status(ctx)[0].Problems; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestAJobThatKeepsExitingHasAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &health.Registry{}
		ctx, stepDown := context.WithCancel(t.Context())
		defer stepDown()
		for range 3 {
			_ = r.Run(ctx, "gc", true, func(ctx context.Context) error {
				health.Allow(ctx, time.Minute)
				<-time.After(time.Minute)
				return errFull
			})
		}
		expectAfter(t, r, 0, "disk full")
		_ = r.Run(ctx, "gc", true, func(ctx context.Context) error {
			health.Schedule(ctx, time.Time{}, time.Time{})
			expectAfter(t, r, time.Minute, "disk full")
			expectAfter(t, r, time.Minute)
			stepDown()
			return ctx.Err()
		})
		if s := r.Status(t.Context()); len(s) > 0 {
			t.Errorf("a former leader lists %v", s)
		}
	})
}
