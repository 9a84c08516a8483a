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

// Space is the free space of a data directory, and the ballast in it: a file of
// real blocks that holds room for a start on a disk that others have filled.
// Safe for concurrent use.
//
//	free, less what the ballast still lacks:
//	roomy ──► below MinFree ──► low: leads only where nobody else can, unready; follows, reads go on
//	  ▲            below MinFree/4 ──► full: out of Raft; before a write fails, for then Raft panics
//	  └── back above 5/4 of MinFree ──┘
type Space struct {
	dir string
	// minFree and ballast are bytes; 0: no bound, none.
	minFree, ballast int64
	// free asks the file system.
	free func(dir string) (int64, error)

	mu sync.Mutex // guards what follows
	// last is what Look has found.
	last Figures
	// taken is set once the directory is no more this node's.
	taken error
}

// Figures are where a data directory stands.
type Figures struct {
	Path string
	// Free bytes, MinFree what is asked for, Ballast the size of the ballast as it is, Wanted as it should be.
	Free, MinFree, Ballast, Wanted int64
	Level                          Level
	// Size is that of the file system in bytes, 0 if it is not known.
	Size int64
}

// Level is how bad it is.
type Level int

// Roomy, Low and Full are drawn at Space.
const (
	Roomy Level = iota
	Low
	Full
)

// ballastName is the file in the data directory.
const ballastName = "ballast"

// NewSpace judges the data directory dir, which need not be there yet.
func NewSpace(dir string, minFree, ballast int64) *Space {
	return &Space{dir: dir, minFree: minFree, ballast: ballast, free: Free}
}

// Ask has free space asked for in another way: tests answer themselves. Call it before anything else.
func (s *Space) Ask(free func(dir string) (int64, error)) { s.free = free }

// Free is what this user may still write.
func Free(dir string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("check the free space of %s: %w", dir, err)
	}
	return int64(s.Bavail) * int64(s.Bsize), nil //nolint:unconvert // the types differ between systems
}

// Total answers the size of a folder's file system, in bytes.
func Total(dir string) (int64, error) {
	var s syscall.Statfs_t
	err := syscall.Statfs(dir, &s)
	return int64(s.Blocks) * int64(s.Bsize), err
}

// Look asks the file system and answers where the directory stands now.
func (s *Space) Look() (Figures, error) {
	free, err := s.free(s.dir)
	if err != nil {
		return s.Last(), err
	}
	f := Figures{Path: s.dir, Free: free, MinFree: s.minFree, Wanted: s.ballast}
	f.Size, _ = Total(s.dir) // no level depends on it
	if info, err := os.Stat(filepath.Join(s.dir, ballastName)); err == nil {
		f.Ballast = info.Size()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Level = level(f, s.last.Level)
	s.last = f
	return f, nil
}

// usable is what is free once the ballast is whole.
func (f Figures) usable() int64 { return f.Free - max(f.Wanted-f.Ballast, 0) }

// level goes up at once and comes down only with room to spare, so that it does not flicker.
func level(f Figures, before Level) Level {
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

// Last is what Look has found last.
func (s *Space) Last() Figures {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Err says what is wrong and what to do; nil while there is room.
func (f Figures) Err() error {
	if f.Level == Roomy {
		return nil
	}
	need := f.MinFree + f.MinFree/4 + max(f.Wanted-f.Ballast, 0)
	return fmt.Errorf("disk full: %s has %d bytes (%s) free; free up space until it has %d (%s), as cluster.disk.minfree and cluster.disk.ballast "+
		"require; the node then resumes automatically",
		f.Path, f.Free, mebibytes(f.Free), need, mebibytes(need))
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// RoomFor refuses what would leave the node too little to stay in Raft: a write of the log that fails ends it.
func (s *Space) RoomFor(size int64) error {
	f, err := s.Look()
	if err != nil {
		return err
	}
	if f.MinFree > 0 && f.usable()-size < f.MinFree/4 {
		return fmt.Errorf("disk full: %s has %d bytes (%s) free, but a snapshot of %d bytes (%s) must be stored next to the current state: free up space; "+
			"the leader resends the snapshot automatically",
			f.Path, f.Free, mebibytes(f.Free), size, mebibytes(size))
	}
	return nil
}

// Closed is the reason for which the node keeps out of Raft; nil without one.
func (s *Space) Closed() error {
	if f := s.Last(); f.Level == Full {
		return f.Err()
	}
	return nil
}

// Low is the reason for which the node should not lead, and takes no writes when it does; nil without one.
func (s *Space) Low() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken != nil {
		return s.taken
	}
	return s.last.Err()
}

// Take notes that there is no directory any more to have space in.
func (s *Space) Take(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken = err
}

// Secure makes the ballast when it is not whole and there is room for it.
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

// Release gives the ballast's blocks back to the disk.
func (s *Space) Release() error {
	if err := os.Remove(filepath.Join(s.dir, ballastName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("release ballast: %w", err)
	}
	return nil
}
