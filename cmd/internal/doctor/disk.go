package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

const (
	// syncs of one page are timed, fewer if they take syncsTime.
	syncs     = 15
	syncsTime = 2 * time.Second
	// Every change waits for a sync on a majority. Half a second nears the time after which nodes give a leader up.
	syncSlow    = 50 * time.Millisecond
	syncTooSlow = 500 * time.Millisecond
	// spaceAhead times cluster.disk.minfree is worth a warning.
	spaceAhead = 4
)

// nearest is the directory or, while that is not there, the one in which it would be made.
func nearest(dir string) string {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		return nearest(filepath.Dir(dir))
	}
	return dir
}

func judgeSpace(f disk.Figures, err error) findings {
	switch {
	case err != nil:
		return warning("disk", "%v: check the disk with df", err)
	case f.Err() != nil:
		return problem("disk", "%v", f.Err())
	case f.Free/spaceAhead < f.MinFree:
		return warning("disk", "%s has only %s free, and the node is not ready below %s (cluster.disk.minfree): free or add space",
			f.Path, mebibytes(f.Free), mebibytes(f.MinFree))
	}
	return ok("disk", "%s has %s free", f.Path, mebibytes(f.Free))
}

func mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }

func (p patient) fsync(context.Context) findings {
	return p.writing(func() findings { return trySyncs(p.config.Cluster.DataDir) })
}

func trySyncs(dir string) findings {
	took, err := timeSyncs(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return note("fsync", "not measured, because %s does not exist", dir)
	}
	if err != nil {
		return problem("fsync", "%v: check that the disk has free blocks and inodes, and that the node's user can write to it", err)
	}
	return judgeSyncs(took)
}

func judgeSyncs(took []time.Duration) findings {
	slices.Sort(took)
	median := took[len(took)/2]
	text := fmt.Sprintf("median %v, slowest of %d %v", median.Round(time.Microsecond), len(took), took[len(took)-1].Round(time.Microsecond))
	if median < syncSlow {
		return ok("fsync", "%s", text)
	}
	level := LevelWarning
	if median >= syncTooSlow {
		level = LevelProblem
	}
	return found(level, "fsync", "%s, which delays every write: move cluster.datadir to a dedicated local SSD", text)
}

// timeSyncs appends and syncs as the log does. The file keeps its name meanwhile: some file systems sync none without one.
func timeSyncs(dir string) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	page := make([]byte, 4096)
	for first := time.Now(); len(took) == 0 || len(took) < syncs && time.Since(first) < syncsTime; {
		began := time.Now()
		_, err := f.Write(page)
		if err = errors.Join(err, f.Sync()); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}
