package lifecycle

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestTrashAndUsageReportTheirHealth(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		ledger := &healthtest.Ledger{Ledger: w}
		k.Ledger = ledger
		ledger.Break(w.t, pollInterval, k.Tidy)
		ledger.Break(w.t, measureInterval, k.Measure)
	})
}

func TestRetentionHealthSurvivesAChangeOfLeader(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.push("a/x", "old", 6)
		job := healthtest.Start(w.t, k.Retain)
		defer job.Stop()
		if s := job.After(time.Hour, ""); !s.LastSuccess.IsZero() || !s.Due.Equal(w.begun.Add(day)) {
			w.t.Errorf("before the first run: %+v", s)
		}
		w.do(`expire_locks {}`)
		job.After(day, "pontoon retention run 'a/**'")
		job.Stop()

		job = healthtest.Start(w.t, k.Retain)
		defer job.Stop()
		s := job.After(time.Minute, "pontoon retention run 'a/**'")
		if !s.LastSuccess.Truncate(time.Minute).Equal(w.begun.Add(day)) || !s.Due.After(time.Now()) {
			w.t.Errorf("on the next leader: %+v", s)
		}
		w.do(`begin_run {repositories: "a/**"}`)
		job.After(0, "")
	})
}

func TestAFailedRetentionRunIsAProblem(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.push("a/x", "old", 1)
		w.push("a/x", "new", 9)
		w.passDay()
		w.loseLeaderAt = 1
		<-time.After(pollInterval) // so that the retry follows after two intervals
		job := healthtest.Start(w.t, k.Retain)
		defer job.Stop()
		<-time.After(pollInterval)
		job.After(6*time.Second, "the leader is lost")
		job.After(time.Minute, "")
	})
}
