package disk

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const mib = 1 << 20

func TestLevelFollowsFreeSpace(t *testing.T) {
	s := NewSpace(t.TempDir(), 100*mib, 0)
	var free int64
	s.free = func(string) (int64, error) { return free * mib, nil }
	for i, c := range []struct {
		free int64
		want Level
	}{{500, Roomy}, {100, Roomy}, {99, Low}, {100, Low}, {124, Low}, {125, Roomy}, {25, Low}, {24, Full}, {90, Full}, {125, Roomy}, {0, Full}, {124, Full}, {126, Roomy}} {
		free = c.free
		f, err := s.Look()
		if err != nil || f.Level != c.want || (f.Err() == nil) != (c.want == Roomy) || (s.Closed() == nil) != (c.want < Full) || (s.Low() == nil) != (c.want == Roomy) {
			t.Errorf("%d: %d MiB free: %+v, %v, %v, closed %v", i, c.free, f, err, f.Err(), s.Closed())
		}
	}
	// The missing part of the ballast does not count as free.
	s.ballast, free = 64*mib, 160
	if f, _ := s.Look(); f.Level != Low || !strings.Contains(f.Err().Error(), s.dir+" has 167772160 bytes (160.0 MiB) free; free up space until it has 198180864 (189.0 MiB)") {
		t.Errorf("%+v: %v", f, f.Err())
	}
	if s.minFree = 0; s.Secure() != nil || s.Last().Level != Roomy {
		t.Error("without a bound the disk is full")
	}
}

// TestBallastAllocatesDiskBlocks allocates, resizes and releases the ballast, and checks its real disk usage.
func TestBallastAllocatesDiskBlocks(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, ballastName)
	blocks := func() int64 {
		var s syscall.Stat_t
		if err := syscall.Stat(path, &s); err != nil {
			return 0
		}
		return s.Blocks * 512
	}
	s := NewSpace(dir, mib, 4*mib)
	for _, step := range []struct {
		wanted int64
		do     func() error
		blocks int64
	}{{4 * mib, s.Secure, 4 * mib}, {4 * mib, s.Secure, 4 * mib}, {2 * mib, s.Secure, 2 * mib}, {8 * mib, s.Secure, 8 * mib}, {8 * mib, s.Release, 0}, {8 * mib, s.Release, 0}, {0, s.Secure, 0}} {
		s.ballast = step.wanted
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		if got := blocks(); got < step.blocks || got > step.blocks+mib {
			t.Errorf("wanted %d: the file takes %d bytes of disk, want %d", step.wanted, got, step.blocks)
		}
	}
	s.ballast = 4 * mib
	s.free = func(string) (int64, error) { return 4 * mib, nil } // leaves room for the ballast but not for the minimum free space
	if err := s.Secure(); err != nil || blocks() != 0 {
		t.Errorf("a ballast was made on a full disk: %v", err)
	}
}
