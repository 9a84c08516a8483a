package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// CanMount reports whether this machine allows mounts. A container may forbid them even to root. For other users, a failed
// mount fails the test.
func CanMount(t testing.TB) bool {
	t.Helper()
	dir := t.TempDir()
	err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m,mode=0700")
	if errors.Is(err, syscall.EPERM) && os.Geteuid() == 0 {
		return false
	}
	if err != nil {
		t.Fatalf("mount a small file system: %v: this test fills a real disk and must be run as root, as CI does, or within `unshare -Urm`", err)
	}
	if err := syscall.Unmount(dir, 0); err != nil {
		t.Errorf("unmount %s: %v", dir, err)
	}
	return true
}

// MountSmallDisk mounts a tmpfs of the given size at the path until the test ends.
func MountSmallDisk(t testing.TB, path string, mebibytes int) {
	t.Helper()
	if err := os.MkdirAll(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", path, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=0700", mebibytes)); err != nil {
		t.Fatalf("mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(path, 0); err != nil {
			t.Errorf("unmount %s: %v", path, err)
		}
	})
}

// FillDisk allocates a file that leaves the given number of bytes free on the directory's file system.
func FillDisk(dir string, leave int64) (err error) {
	const attempts = 5 // A running node may allocate space after the measurement.
	for range attempts {
		if err = growFiller(dir, leave); !errors.Is(err, syscall.ENOSPC) {
			break
		}
	}
	return err
}

func growFiller(dir string, leave int64) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return fmt.Errorf("free space of %s: %w", dir, err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if more := int64(s.Bavail)*s.Bsize - leave; more > 0 {
		// A file system needs a few blocks for itself, so ENOSPC is expected when filling it completely.
		if err := syscall.Fallocate(int(f.Fd()), 0, info.Size(), more); err != nil && (leave != 0 || !errors.Is(err, syscall.ENOSPC)) {
			return fmt.Errorf("fill %s: %w", dir, err)
		}
	}
	return nil
}

// MustFillDisk is FillDisk, but fails the test on an error.
func MustFillDisk(t testing.TB, dir string, leave int64) {
	t.Helper()
	if err := FillDisk(dir, leave); err != nil {
		t.Fatal(err)
	}
}

// UnfillDisk removes the file that FillDisk allocated.
func UnfillDisk(dir string) error { return os.Remove(filepath.Join(dir, "filler")) }

// MustUnfillDisk is UnfillDisk, but fails the test on an error.
func MustUnfillDisk(t testing.TB, dir string) {
	t.Helper()
	if err := UnfillDisk(dir); err != nil {
		t.Fatal(err)
	}
}
