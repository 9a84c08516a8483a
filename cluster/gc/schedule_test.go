package gc

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runFor runs a collector for the duration d, as a leader does.
func (w *fixture) runFor(cfg Config, d time.Duration) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	if err := w.collector(cfg).Run(ctx); err != nil {
		w.t.Fatal(err)
	}
}

// startHours returns the start times of the cycles in hours since start, oldest first.
func (w *fixture) startHours(start time.Time) (hours []float64) {
	w.t.Helper()
	w.view(func(v *meta.View) {
		rows, err := v.Cycles(100)
		if err != nil {
			w.t.Fatal(err)
		}
		for _, c := range rows {
			at := time.Unix(0, c.GetBegun().GetWallTime()).Sub(start)
			hours = append([]float64{float64(at.Round(6*time.Minute)) / float64(time.Hour)}, hours...)
		}
	})
	return hours
}

func wantHours(t *testing.T, got []float64, want ...float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("cycles began at hours %v, want %v", got, want)
	}
	for i := range got {
		if got[i] != want[i] {
			t.Fatalf("cycles began at hours %v, want %v", got, want)
		}
	}
}

// startTicking keeps the cluster's clock advancing, as the leader does, until the returned function is called.
func (w *fixture) startTicking(d time.Duration) func() {
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for pace.Sleep(ctx, d) {
			w.publish()
		}
	}()
	return func() { cancel(); <-done }
}

func TestLeaderChangesNeitherSkipNorDoubleACycle(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		defer w.startTicking(time.Minute)()
		cfg := w.config()
		cfg.Schedule, cfg.Poll = "@every 6h", 10*time.Second
		start := time.Now()
		for range 7 * 2 { // the first cycle starts immediately, and then one every six hours, on any leader
			w.runFor(cfg, 25*time.Minute)
			time.Sleep(5 * time.Minute)
		}
		wantHours(t, w.startHours(start), 0, 6)
		if c := w.lastCycle(); c.GetTrigger() != metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE {
			t.Errorf("trigger %v", c.GetTrigger())
		}
	})
}

func TestCronScheduleAndManualRequest(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		defer w.startTicking(time.Minute)()
		cfg := w.config()
		cfg.Schedule, cfg.Poll = "0 3 * * *", 10*time.Second
		start := time.Now() // midnight
		w.runFor(cfg, 2*time.Hour)
		w.request()
		w.runFor(cfg, 2*time.Hour)
		wantHours(t, w.startHours(start), 0, 2, 3)
		cfg.Schedule = "never"
		w.runFor(cfg, 24*time.Hour)
		wantHours(t, w.startHours(start), 0, 2, 3)
	})
}

// TestClockJumpCausesAtMostOneEarlyCycle makes the wall clock jump. The schedule and the timestamps of cycles use that
// clock, while the cluster time does not jump.
func TestClockJumpCausesAtMostOneEarlyCycle(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		var off time.Duration
		cfg := w.config()
		cfg.Schedule = "@every 6h"
		cfg.Now = func() time.Time { return time.Now().Add(off) }
		c := w.collector(cfg)
		start := time.Now()
		var last *metav1.Cycle
		// step reports whether a cycle is due, and if so records it as finished.
		step := func() bool {
			s := gcState{clock: int64(time.Since(start)), last: last}
			if c.dueTrigger(s) == metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED {
				return false
			}
			last = &metav1.Cycle{Ended: &metav1.Stamp{WallTime: cfg.Now().UnixNano(), ClusterTime: s.clock}}
			return true
		}
		cycles := func(hours int) (n int) {
			for range hours * 60 {
				time.Sleep(time.Minute)
				if step() {
					n++
				}
			}
			return n
		}
		if n := cycles(24); n != 4 {
			t.Fatalf("%d cycles in a day, want 4", n)
		}
		off = 10 * 365 * 24 * time.Hour
		if n := cycles(24); n != 4 && n != 5 {
			t.Errorf("%d cycles in the day after a jump of ten years ahead, want 4 and at most one more", n)
		}
		off = 0
		if n := cycles(24); n != 4 {
			t.Errorf("%d cycles in the day after the jump back, want 4", n)
		}
		off = -10 * 365 * 24 * time.Hour
		if n := cycles(24); n != 4 {
			t.Errorf("%d cycles in the day after a jump back by ten years, want 4", n)
		}
	})
}

func TestLastEndUsesEarlierOfTwoClocks(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	hour := int64(time.Hour)
	for name, c := range map[string]struct {
		wall time.Time
		// clock is the current cluster time, and ended is the cluster time at the end of the cycle.
		clock, ended int64
		want         time.Time
	}{
		"no jump":                        {now.Add(-2 * time.Hour), 10 * hour, 8 * hour, now.Add(-2 * time.Hour)},
		"the cluster was down meanwhile": {now.Add(-9 * time.Hour), 10 * hour, 8 * hour, now.Add(-9 * time.Hour)},
		"the clock was ahead at the end": {now.Add(900 * time.Hour), 10 * hour, 8 * hour, now.Add(-2 * time.Hour)},
	} {
		s := gcState{clock: c.clock, last: &metav1.Cycle{Ended: &metav1.Stamp{WallTime: c.wall.UnixNano(), ClusterTime: c.ended}}}
		if got := s.lastEnd(now); !got.Equal(c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestConfigValidation(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		for field, change := range map[string]func(*Config){
			"Ledger":           func(c *Config) { c.Ledger = nil },
			"Store":            func(c *Config) { c.Store = nil },
			"StoreName":        func(c *Config) { c.StoreName = "" },
			"Mark":             func(c *Config) { c.Mark = nil },
			"DeletesPerSecond": func(c *Config) { c.DeletesPerSecond = -1 },
			"100000":           func(c *Config) { c.DeletesPerSecond = 100_001 },
			"OrphanAge":        func(c *Config) { c.OrphanAge = 24*time.Hour - 1 },
			"negative":         func(c *Config) { c.OrphanAge, c.UnsafeShort = -1, true },
			"Poll":             func(c *Config) { c.Poll = time.Hour },
			"Schedule":         func(c *Config) { c.Schedule = "now and then" },
		} {
			cfg := w.config()
			change(&cfg)
			if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), field) {
				t.Errorf("%s: %v", field, err)
			}
		}
		for _, good := range []string{"", "never", "@every 6h", "0 */6 * * *", "@daily"} {
			cfg := w.config()
			cfg.Schedule, cfg.OrphanAge, cfg.UnsafeShort = good, time.Second, true
			if _, err := New(cfg); err != nil {
				t.Errorf("%q: %v", good, err)
			}
		}
	})
}

// TestScheduleThatNeverFiresIsRejected guards against a schedule for which a cycle would always be due.
func TestScheduleThatNeverFiresIsRejected(t *testing.T) {
	for s, good := range map[string]bool{"0 3 31 2 *": false, "0 3 29 2 *": true, "never": true} {
		if _, err := parseSchedule(s); (err == nil) != good {
			t.Errorf("%q: %v", s, err)
		}
	}
}
