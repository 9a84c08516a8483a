package auth

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestAFailedRecheckIsAProblem(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		d.wantPull(as("dan", "d"), "yes")
		job, uses := healthtest.Start(d.t, d.Recheck), healthtest.Start(d.t, d.Run)
		defer job.Stop()
		defer uses.Stop()
		job.After(5*time.Minute, "")
		w.change(func() { w.fault = ErrUnavailable })
		job.After(10*time.Minute, "look up user:dan")
		w.change(func() { w.fault = nil })
		job.After(10*time.Minute, "")
		uses.After(0, "")
	})
}
