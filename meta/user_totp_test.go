package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestCodeLockoutEndsWhenTheClockIsCorrected(t *testing.T) {
	for wait, locked := range map[int64]bool{maxCodeDelay + second: true, 365 * 24 * hour: false} {
		if err := CheckCodeLimit(&metav1.Totp{LockedUntil: wait}, 0); (err != nil) != locked {
			t.Errorf("a wait of %d s: got %v", wait/second, err)
		}
	}
}
