package disk

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestProcessPauseIsNotADiskStall checks that a process that was suspended for 30 s during a write does not consider the
// disk stalled.
func TestProcessPauseIsNotADiskStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hung = 10 * time.Second
		w := &Watch{}
		w.Tick(time.Now())
		run := func(seconds int) {
			for range seconds {
				time.Sleep(TickEvery)
				w.Tick(time.Now())
			}
		}
		run(3)
		done := w.Begin("store entries in the log")
		time.Sleep(30 * time.Second) // the process is suspended, so there are no ticks
		w.Tick(time.Now())
		if op, took := w.Stuck(); took > hung {
			t.Errorf("to %s has taken %v, of which it ran for a tick or two", op, took)
		}
		if _, took := w.Oldest(); took < 30*time.Second {
			t.Errorf("the write began %v ago", took) // another node may be the leader by now, so Raft RPCs must stay blocked
		}
		run(11)
		if _, took := w.Stuck(); took <= hung {
			t.Errorf("the disk hangs for %v of 11 s", took)
		}
		done()
		if op, took := w.Stuck(); op != "" || took != 0 {
			t.Errorf("to %s takes %v after its end", op, took)
		}
	})
}
