package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// Space monitors the free space of a data directory and maintains its ballast, a preallocated file that reserves enough
// space to start on a disk that something else has filled. It is safe for concurrent use.
//
// The level depends on the usable space, which is the free space minus the part of the ballast that is missing:
//
//	Roomy  normal operation
//	Low    below MinFree: the node leads and is ready only if no voter has space; it still follows and serves reads
//	Full   below MinFree/4: the node stops voting and leading before a write of its term fails, which would make Raft panic
//
// The level returns to Roomy only when the usable space reaches 5/4 of MinFree.
type Space struct {
	dir string
	// minFree and ballast are in bytes. Zero disables each.
	minFree, ballast int64
	// free returns the free space of the file system.
	free func(dir string) (int64, error)

	mu sync.Mutex // guards the fields below
	// last is the latest result of Look.
	last Figures
	// lost is set once the directory no longer belongs to this node.
	lost error
}

// Figures are the disk space statistics of a data directory.
type Figures struct {
	Path string
	// Free is the free space and MinFree its configured minimum. Ballast is the ballast's actual size and Wanted its
	// configured size. All are in bytes.
	Free, MinFree, Ballast, Wanted int64
	Level                          Level
	// Size is the size of the file system in bytes, or 0 if it is unknown.
	Size int64
}

// Level classifies the free space of a data directory.
type Level int

// The levels, which are described at Space.
const (
	Roomy Level = iota
	Low
	Full
)

// ballastName is the name of the ballast file in the data directory.
const ballastName = "ballast"

// NewSpace returns a monitor for the data directory dir, which need not exist yet.
func NewSpace(dir string, minFree, ballast int64) *Space {
	return &Space{dir: dir, minFree: minFree, ballast: ballast, free: Free}
}

// Ask replaces the function that measures free space, for tests. Call it before any other method.
func (s *Space) Ask(free func(dir string) (int64, error)) { s.free = free }

// Free returns the number of bytes available to unprivileged users on dir's file system.
func Free(dir string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("check the free space of %s: %w", dir, err)
	}
	return int64(s.Bavail) * int64(s.Bsize), nil //nolint:unconvert // the types differ between systems
}

// Total returns the size of dir's file system, in bytes.
func Total(dir string) (int64, error) {
	var s syscall.Statfs_t
	err := syscall.Statfs(dir, &s)
	return int64(s.Blocks) * int64(s.Bsize), err
}

// Look measures the free space, updates the level and returns the statistics.
func (s *Space) Look() (Figures, error) {
	free, err := s.free(s.dir)
	if err != nil {
		return s.Last(), err
	}
	f := Figures{Path: s.dir, Free: free, MinFree: s.minFree, Wanted: s.ballast}
	f.Size, _ = Total(s.dir) // informational only
	if info, err := os.Stat(filepath.Join(s.dir, ballastName)); err == nil {
		f.Ballast = info.Size()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Level = nextLevel(f, s.last.Level)
	s.last = f
	return f, nil
}

// usable returns the space that would be free if the ballast had its full size.
func (f Figures) usable() int64 { return f.Free - max(f.Wanted-f.Ballast, 0) }

// nextLevel computes the level with hysteresis, so that it does not flap: it worsens immediately but improves only with a
// margin.
func nextLevel(f Figures, before Level) Level {
	switch usable := f.usable(); {
	case f.MinFree == 0:
		return Roomy
	case usable < f.MinFree/4:
		return Full
	case usable < f.MinFree+f.MinFree/4 && before > Roomy:
		return before
	case usable < f.MinFree:
		return Low
	}
	return Roomy
}

// Last returns the latest result of Look.
func (s *Space) Last() Figures {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Err returns an error that describes the shortage and its remedy, or nil if the level is Roomy.
func (f Figures) Err() error {
	if f.Level == Roomy {
		return nil
	}
	need := f.MinFree + f.MinFree/4 + max(f.Wanted-f.Ballast, 0)
	return fmt.Errorf("disk full: %s has %d bytes (%s) free; "+
		"free up space until it has %d (%s), as cluster.disk.minfree and cluster.disk.ballast require; the node then resumes automatically",
		f.Path, f.Free, mebibytes(f.Free), need, mebibytes(need))
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// RoomFor returns an error if storing a snapshot of size bytes would make the level Full. A failed log write would stop
// the node.
func (s *Space) RoomFor(size int64) error {
	f, err := s.Look()
	if err != nil {
		return err
	}
	if f.MinFree > 0 && f.usable()-size < f.MinFree/4 {
		return fmt.Errorf("disk full: %s has %d bytes (%s) free, "+
			"but a snapshot of %d bytes (%s) must be stored next to the current state: "+
			"free up space; the leader resends the snapshot automatically",
			f.Path, f.Free, mebibytes(f.Free), size, mebibytes(size))
	}
	return nil
}

// Closed returns an error if the disk is too full for the node to vote or lead.
func (s *Space) Closed() error {
	if f := s.Last(); f.Level == Full {
		return f.Err()
	}
	return nil
}

// Low returns an error if the node should not be the leader, and must reject writes if it is.
func (s *Space) Low() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost != nil {
		return s.lost
	}
	return s.last.Err()
}

// OnlyLow reports whether the level is Low and the data directory is intact, so that the node can still write its log.
func (s *Space) OnlyLow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost == nil && s.last.Level == Low
}

// Take records that the data directory no longer belongs to this node. Low returns err from then on.
func (s *Space) Take(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost = err
}

// Secure creates or resizes the ballast if it has the wrong size and there is enough space.
func (s *Space) Secure() error {
	f, err := s.Look()
	if err != nil || f.Ballast == f.Wanted || f.Level != Roomy {
		return err
	}
	path := filepath.Join(s.dir, ballastName)
	if f.Ballast > f.Wanted {
		err = os.Truncate(path, f.Wanted)
	} else {
		err = MakeBallast(path, f.Wanted)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create ballast file %s: %w", path, err), s.Release())
	}
	_, err = s.Look()
	return err
}

// Release deletes the ballast to free its space.
func (s *Space) Release() error {
	if err := os.Remove(filepath.Join(s.dir, ballastName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("release ballast: %w", err)
	}
	return nil
}
