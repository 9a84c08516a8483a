package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSnapshotsPauseOnlyWhileTheClusterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, Config{})
		slow := newThrottle(w)
		for _, step := range []struct {
			name        string
			write       bool
			work, pause time.Duration
		}{
			{"the first step", false, time.Millisecond, 0},
			{"no writes", false, time.Millisecond, 0},
			{"a write", true, time.Millisecond, throttleFactor * time.Millisecond},
			{"a slow step soon after the write", false, throttleAfterWrite / 2, maxPause},
			{"the writes have ended", false, throttleAfterWrite, 0},
			{"the snapshot has taken too long", true, maxThrottled, 0},
		} {
			time.Sleep(step.work)
			if step.write {
				w.must(openBackup(NewID(), PlaceFile, false))
			}
			began := time.Now()
			slow.step(t.Context())
			if paused := time.Since(began); paused != step.pause {
				t.Errorf("%s: paused for %v, want %v", step.name, paused, step.pause)
			}
		}
	})
}
