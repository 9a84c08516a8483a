package clienttools

import (
	"io"
	"slices"
	"testing"
)

func TestOnlyALastAttemptAfterSeveralFaultsPausesThem(t *testing.T) {
	for faults, want := range map[int][]int{1: nil, 2: {MaxAttempts}} {
		y := &Tally{T: t, Faults: &Faults{}}
		y.Faults.Inject(func() {}) // Faults before the push do not count.
		var paused []int
		attempt := 0
		y.Push("image", func() error {
			attempt++
			if isPaused(y.Faults) {
				paused = append(paused, attempt)
			} else if attempt <= faults {
				y.Faults.Inject(func() {})
			}
			if attempt < MaxAttempts {
				return io.EOF
			}
			return nil
		})
		if !slices.Equal(paused, want) {
			t.Errorf("%d faults: got pauses in the attempts %v, expected %v", faults, paused, want)
		}
		if isPaused(y.Faults) {
			t.Errorf("%d faults: the pause has not ended with the push", faults)
		}
	}
}

func isPaused(f *Faults) bool {
	if !f.mu.TryLock() {
		return true
	}
	f.mu.Unlock()
	return false
}
