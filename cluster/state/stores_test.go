package state

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// TestDamagedStateErrorHasRecoveryAdvice does not open a store, because Pebble leaks a goroutine when it rejects one.
func TestDamagedStateErrorHasRecoveryAdvice(t *testing.T) {
	damaged, busy := error(&kv.Error{Op: "open", Err: os.ErrNotExist}), error(&kv.Error{Op: "open", Err: os.ErrPermission})
	if got := withRecoveryAdvice(damaged); !errors.Is(got, damaged) || !strings.Contains(got.Error(), disk.StartAnew) {
		t.Errorf("of a damaged state it says %v", got)
	}
	if got := withRecoveryAdvice(busy); !errors.Is(got, busy) || strings.Contains(got.Error(), disk.StartAnew) {
		t.Errorf("of one that was not opened it says %v", got)
	}
}
