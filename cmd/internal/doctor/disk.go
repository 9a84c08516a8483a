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
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// The fsync check times syncSamples syncs of one page each, or fewer if syncBudget runs out.
	syncSamples = 15
	syncBudget  = 2 * time.Second
	// Every write waits for a sync on a majority of the nodes. Half a second is close to the time after which followers
	// consider the leader failed.
	syncSlow    = 50 * time.Millisecond
	syncTooSlow = 500 * time.Millisecond
	// Free space below lowSpaceFactor times cluster.disk.minfree causes a warning.
	lowSpaceFactor = 4
)

// nearestExisting returns dir or, if it does not exist, its nearest existing ancestor.
func nearestExisting(dir string) string {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		return nearestExisting(filepath.Dir(dir))
	}
	return dir
}

func (t target) checkSpace(context.Context) findings {
	space, err := t.space()
	origin := &adminv1.ProblemOrigin{Node: t.config.Cluster.NodeName}
	if err != nil {
		origin.Ids = []string{"disk-space"}
	}
	return diagnoseSpace(space, err).withOrigin(origin)
}

func diagnoseSpace(f disk.Figures, err error) findings {
	switch {
	case err != nil:
		return warning("disk", "%v: check the disk with df", err)
	case f.Err() != nil:
		return problem("disk", "%v", f.Err())
	case f.Free/lowSpaceFactor < f.MinFree:
		return warning("disk", "%s has only %s free, and the node is not ready below %s (cluster.disk.minfree): free or add space",
			f.Path, mebibytes(f.Free), mebibytes(f.MinFree))
	}
	return ok("disk", "%s has %s free", f.Path, mebibytes(f.Free))
}

func mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }

func (t target) checkFsync(context.Context) findings {
	return t.asNodeUser(func() findings { return probeSyncs(t.config.Cluster.DataDir) })
}

func probeSyncs(dir string) findings {
	took, err := timeSyncs(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return note("fsync", "not measured, because %s does not exist", dir)
	}
	if err != nil {
		return problem("fsync", "%v: check that the disk has free blocks and inodes, and that the node's user can write to it", err)
	}
	return diagnoseSyncs(took)
}

func diagnoseSyncs(took []time.Duration) findings {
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
	return newFinding(level, "fsync", "%s, which delays every write: move cluster.datadir to a dedicated local SSD", text)
}

// timeSyncs appends to a file and syncs it, as the Raft log does. It removes the file only at the end, because some file
// systems do not sync unlinked files.
func timeSyncs(dir string) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	page := make([]byte, 4096)
	for first := time.Now(); len(took) == 0 || (len(took) < syncSamples && time.Since(first) < syncBudget); {
		began := time.Now()
		_, err := f.Write(page)
		if err = errors.Join(err, f.Sync()); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}
