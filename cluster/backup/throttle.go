package backup

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// A throttled snapshot works for throttleBurst, and then pauses throttleFactor times as long, but at most maxPause.
	throttleBurst  = time.Millisecond / 2
	throttleFactor = 6
	maxPause       = 20 * time.Millisecond
	// throttleAfterWrite is how long a snapshot is throttled after a write to the metadata.
	throttleAfterWrite = time.Second
	// maxThrottled is the time after which a snapshot continues at full speed. Its view keeps deleted rows on disk, and a leader
	// change restarts it.
	maxThrottled = 30 * time.Minute
)

// throttle slows one snapshot down while the cluster commits writes, so that it does not delay them.
type throttle struct {
	ledger meta.Ledger
	rhythm pace.Rhythm
	began  time.Time
	// index is the applied index at the previous step, and lastWrite is when it last changed.
	index     uint64
	lastWrite time.Time
}

func newThrottle(ledger meta.Ledger) *throttle {
	return &throttle{ledger: ledger, began: time.Now(), rhythm: pace.Rhythm{Stint: throttleBurst, Times: throttleFactor, Most: maxPause}}
}

// step pauses if necessary. Call it after each small piece of work.
func (t *throttle) step(ctx context.Context) {
	if time.Since(t.began) > maxThrottled {
		return
	}
	// A state that cannot be read has no writes to delay.
	_ = t.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if t.index != 0 && t.index != v.Index() {
			t.lastWrite = time.Now()
		}
		t.index = v.Index()
		return nil
	})
	if time.Since(t.lastWrite) > throttleAfterWrite {
		t.rhythm.Begun = time.Now()
		return
	}
	_ = t.rhythm.Rest(ctx) // The next access to the archive reports a cancellation.
}
