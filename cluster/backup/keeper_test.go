package backup

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestBackupsAreTakenShippedAndRetired runs through the whole backup lifecycle twice.
func TestBackupsAreTakenShippedAndRetired(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1h", Keep: 2}, func(w *fixture) {
		stop := w.lead()
		for n := range 9 {
			w.write(n)
			time.Sleep(30 * time.Minute)
			synctest.Wait()
		}
		stop()
		w.checkConsistent()
		if rows := w.rows(); len(rows) != 2 {
			t.Errorf("%d backups, want 2", len(rows))
		}
		if w.metrics.count(StepFull)+w.metrics.count(StepLog)+w.metrics.count(StepRetain) > 0 || !w.metrics.idle {
			t.Errorf("metrics %+v", w.metrics.failed)
		}
		if age := time.Since(w.metrics.verified); age > time.Hour+time.Minute {
			t.Errorf("the last verified backup is %v old", age)
		}
	})
}

// scenario exercises every step: a first backup, log archiving, a second backup, the expiry of the first, and the log sweep.
func scenario(w *fixture) {
	for n := range 6 {
		w.write(n)
		time.Sleep(30 * time.Second)
		synctest.Wait()
	}
}

// TestNextLeaderResumesInterruptedBackup kills the leader at every archive call and every proposal, before and after it
// takes effect. Complete backups must stay intact throughout, and the next leader must clean up all leftovers.
//
//test:norace
func TestNextLeaderResumesInterruptedBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	cfg := Config{Schedule: "@every 2m", Keep: 1}
	calls, proposals := 0, 0
	withFixture(t, cfg, func(w *fixture) {
		stop := w.lead()
		scenario(w)
		stop()
		calls, proposals = w.calls, w.proposals
		w.checkConsistent()
	})
	if calls < 20 || proposals < 5 {
		t.Fatalf("the scenario makes %d calls and %d proposals: it does not do everything", calls, proposals)
	}
	runs, crashes := 0, 0
	dead := func(dead bool) {
		if runs++; dead {
			crashes++
		}
	}
	for n := 1; n <= calls; n++ {
		for _, effect := range []bool{false, true} {
			t.Run(fmt.Sprintf("call%d,effect=%v", n, effect), func(t *testing.T) {
				withFixture(t, cfg, func(w *fixture) {
					dead(w.runWithCrash(func(dies func(at int) (before, after error)) { w.broken = dies }, n, effect))
				})
			})
		}
	}
	for n := 1; n <= proposals; n++ {
		for _, effect := range []bool{false, true} {
			t.Run(fmt.Sprintf("proposal%d,effect=%v", n, effect), func(t *testing.T) {
				withFixture(t, cfg, func(w *fixture) {
					dead(w.runWithCrash(func(dies func(at int) (before, after error)) {
						w.fault = func(at int, _ *metav1.Command) (before, after error) { return dies(at) }
					}, n, effect))
				})
			})
		}
	}
	if crashes < runs*9/10 {
		t.Errorf("the leader died in %d of %d worlds only", crashes, runs)
	}
}

// runWithCrash runs the scenario with a leader that crashes at its nth step, with or without the step's effect. Another
// leader then takes over.
func (w *fixture) runWithCrash(arm func(dies func(at int) (before, after error)), n int, effect bool) (dead bool) {
	ctx, die := context.WithCancel(w.t.Context())
	defer die()
	arm(func(at int) (before, after error) {
		switch {
		case at != n:
			return nil, nil
		case effect:
			return nil, errKilled
		}
		return errKilled, nil
	})
	w.hit = die
	k, err := New(w.cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	next := make(chan func(), 1)
	go func() {
		if err := k.Run(ctx); err != nil {
			w.t.Errorf("Run: %v", err)
		}
		next <- w.lead()
	}()
	scenario(w)
	dead = ctx.Err() != nil
	die() // the number of steps varies between runs, so the nth may not have been reached
	stop := <-next
	time.Sleep(150 * time.Second) // allows for a scheduled backup, a sweep and retry delays
	synctest.Wait()
	stop()
	w.checkConsistent()
	return dead
}
