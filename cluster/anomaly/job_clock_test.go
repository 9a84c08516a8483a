package anomaly

import (
	"testing"
	"time"
)

func TestAShortHistoryDoesNotSkipMissedPulls(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.Rules.History = time.Hour
		f.lead(time.Minute)
		theft := ci.sweep(time.Now().Add(time.Minute), 40, time.Second)
		for _, r := range theft {
			r.Node = "b"
		}
		f.log.add(theft...)
		f.log.silent = "b"
		f.lead(5 * time.Hour)
		f.log.silent = ""
		f.lead(5 * time.Minute)
		f.wantAlerts("gap", "breadth robot:ci")
	})
}

func TestCountingContinuesAfterTheClockIsSetBack(t *testing.T) {
	withFixture(t, func(f *fixture) {
		leader, err := New(f.Config).load(f.Context())
		must(f.T, err)
		must(f.T, leader.pass(f.Context()))
		must(f.T, leader.pass(f.Context()))
		// Simulated time cannot go back, so this is the state after a pass with a clock that was eight hours ahead.
		ahead := time.Now().Add(8 * time.Hour)
		leader.detector.observe(ci.pull(ahead, "apps/r0"))
		leader.progress.Cursor = ahead.UnixNano()

		f.log.add(ci.sweep(time.Now(), 40, time.Second)...)
		time.Sleep(time.Minute)
		must(f.T, leader.pass(f.Context()))
		f.wantAlerts("breadth robot:ci")
	})
}
