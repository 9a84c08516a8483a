package clienttools

import (
	"io"
	"sync"
	"testing"
)

func TestOnlyTheLastAttemptPausesFaults(t *testing.T) {
	var faults sync.Mutex
	y := &Tally{T: t, PauseFaults: &faults}
	y.Push("an image that every fault interrupts", func() error {
		if !faults.TryLock() {
			return nil
		}
		faults.Unlock()
		return io.EOF
	})
	if y.PushFailures != MaxAttempts-1 {
		t.Errorf("got %d failed attempts, expected %d", y.PushFailures, MaxAttempts-1)
	}
	if !faults.TryLock() {
		t.Error("faults are still paused after the push")
	}
}
