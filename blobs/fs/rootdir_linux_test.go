package fs

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
)

// enforcePermissions makes file permissions apply to the calling goroutine even if the test runs as root. It returns a
// directory that the goroutine may write to.
func enforcePermissions(t *testing.T) string {
	t.Helper()
	if os.Geteuid() == 0 {
		const nobody = 65534
		runtime.LockOSThread() // The thread ends with the test, so no other goroutine gets its user.
		if err := syscall.Setfsuid(nobody); err != nil {
			t.Fatal(err)
		}
	}
	return t.TempDir()
}

func TestAnInaccessibleDirectoryChangesOnlyIfItIsReplaced(t *testing.T) {
	dir := filepath.Join(enforcePermissions(t), "mount")
	s := open(t, dir)
	first := s.Generation()
	expect := func(step string, stepErr error, wantChanged bool, wantGeneration uint64) {
		t.Helper()
		changed, err := s.Follow()
		if err := errors.Join(stepErr, err); err != nil || changed != wantChanged || s.Generation() != wantGeneration {
			t.Errorf("%s: changed %t, generation %d after %d, error %v", step, changed, s.Generation(), first, err)
		}
	}
	expect("inaccessible", os.Chmod(dir, 0o600), false, first)
	if isAccessible(s.dir()) {
		t.Fatal("permissions are not enforced")
	}
	old := dir + ".old"
	expect("replaced", errors.Join(os.Rename(dir, old), os.Mkdir(dir, 0o600)), true, first+1)
	expect("still inaccessible", nil, false, first+1)
	expect("accessible", errors.Join(os.Chmod(dir, 0o700), os.Chmod(old, 0o700)), false, first+1)
}
