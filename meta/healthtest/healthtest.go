// Package healthtest runs a background job in a test and checks the health that it reports. Use it in a synctest bubble.
package healthtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

// Job is a running job.
type Job struct {
	// Stop ends the job and waits for it.
	Stop func()

	t        testing.TB
	registry health.Registry
}

// Start runs a job until Stop is called or the test ends. Like a leader, it restarts a job that returns an error.
func Start(t testing.TB, run func(context.Context) error) *Job {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	j := &Job{t: t, Stop: func() {
		cancel()
		running.Wait()
	}}
	running.Go(func() {
		for j.registry.Run(ctx, "job", true, run) != nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		}
	})
	t.Cleanup(j.Stop)
	return j
}

// After lets d pass, and returns the job's status. It fails the test unless the problems contain the given text, or there are
// none and the text is empty.
func (j *Job) After(d time.Duration, problem string) health.Status {
	j.t.Helper()
	<-time.After(d)
	synctest.Wait()
	all := j.registry.Status(j.t.Context())
	if len(all) == 0 {
		j.t.Fatal("the job has ended")
	}
	got := all[0].Problems
	if (len(got) == 0) != (problem == "") || !strings.Contains(fmt.Sprint(got), problem) {
		j.t.Fatalf("got the problems %q, want %q", got, problem)
	}
	return all[0]
}

// Ledger is a metadata store whose reads can fail or hang.
type Ledger struct {
	meta.Ledger
	fails, hangs atomic.Bool
}

// View implements meta.Ledger.
func (l *Ledger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	for l.hangs.Load() && ctx.Err() == nil && ctx.Value(inJob{}) != nil {
		<-time.After(time.Second)
	}
	if l.fails.Load() {
		return errors.New("the state is unreadable")
	}
	return l.Ledger.View(ctx, read, fn)
}

// inJob is a context key that distinguishes the reads of a job from those of a status request.
type inJob struct{}

// Break runs a job that polls l at the given interval. It checks that an error and a hang are each a problem while they last.
func (l *Ledger) Break(t testing.TB, interval time.Duration, run func(context.Context) error) {
	t.Helper()
	j := Start(t, func(ctx context.Context) error { return run(context.WithValue(ctx, inJob{}, true)) })
	defer j.Stop()
	for range 30 {
		j.After(10*time.Second, "")
	}
	inject := func(fault *atomic.Bool, problem string) {
		t.Helper()
		fault.Store(true)
		j.After(interval+50*time.Second, problem)
		fault.Store(false)
		j.After(interval+50*time.Second, "")
	}
	inject(&l.fails, "the state is unreadable")
	inject(&l.hangs, "overdue")
	inject(&l.fails, "the state is unreadable") // after a hang, the job must return to its interval
}

// NewLedger returns a Ledger with the state of a new cluster.
func NewLedger(t testing.TB) *Ledger {
	t.Helper()
	return &Ledger{Ledger: metatest.NewSolo(t, metatest.Now)}
}
