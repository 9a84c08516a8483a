package cluster

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
)

// simDisk wraps the disk of a Raft log. It delays each write before and after it becomes durable, and can hang.
type simDisk struct {
	raftlog.Disk
	// mu guards the fields below.
	mu   sync.Mutex
	rng  *rand.Rand
	slow time.Duration
	// writes counts the writes.
	writes int
	// hung is closed when the disk resumes. It is nil while the disk works.
	hung chan struct{}
}

func newSimDisk(seed uint64, slow time.Duration) *simDisk {
	return &simDisk{rng: rand.New(rand.NewPCG(seed, 11)), slow: slow}
}

// hang blocks all writes until resume is called.
func (d *simDisk) hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung == nil {
		d.hung = make(chan struct{})
	}
}

func (d *simDisk) isHung() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hung != nil
}

func (d *simDisk) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hung != nil {
		close(d.hung)
		d.hung = nil
	}
}

// free removes all delays after the process was killed. Its remaining writes go to a directory that is never opened
// again.
func (d *simDisk) free() {
	d.mu.Lock()
	d.slow = 0
	d.mu.Unlock()
	d.resume()
}

// wait blocks for the delay before or after a write.
func (d *simDisk) wait() {
	d.mu.Lock()
	hung, pause := d.hung, time.Duration(0)
	if d.slow > 0 {
		pause = time.Duration(d.rng.Int64N(int64(d.slow)))
	}
	d.mu.Unlock()
	if hung != nil {
		<-hung
	}
	if pause > 0 {
		time.Sleep(pause)
	}
}

func (d *simDisk) write(do func() error) error {
	d.mu.Lock()
	d.writes++
	d.mu.Unlock()
	d.wait()
	err := do()
	d.wait()
	return err
}

func (d *simDisk) StoreLog(l *raft.Log) error {
	return d.write(func() error { return d.Disk.StoreLog(l) })
}
func (d *simDisk) StoreLogs(l []*raft.Log) error {
	return d.write(func() error { return d.Disk.StoreLogs(l) })
}
func (d *simDisk) DeleteRange(low, high uint64) error {
	return d.write(func() error { return d.Disk.DeleteRange(low, high) })
}
func (d *simDisk) Set(k, v []byte) error {
	return d.write(func() error { return d.Disk.Set(k, v) })
}
func (d *simDisk) SetUint64(k []byte, v uint64) error {
	return d.write(func() error { return d.Disk.SetUint64(k, v) })
}

// simFolder returns a temporary directory in /dev/shm, where syncs are free, or else an ordinary one.
func simFolder(t testing.TB) string {
	if around, err := os.MkdirTemp("/dev/shm", "pontoon-sim-"); err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(around) }) // including what the test created next to dir
		dir := filepath.Join(around, "data")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	return t.TempDir()
}

// image copies a data directory as a crash would leave it. The caller must ensure that all other goroutines are blocked.
func image(from, to string) error {
	return os.CopyFS(to, os.DirFS(from))
}

// imageState replaces only the state with an older copy, to simulate a power cut that loses unsynced writes. It must not
// cross a compaction or a snapshot install, which sync the state.
func imageState(from, to string) error {
	old, err := state.Path(from)
	if err != nil {
		return err
	}
	now, err := state.Path(to)
	if err != nil || filepath.Base(old) != filepath.Base(now) {
		return err
	}
	return errors.Join(os.RemoveAll(now), os.CopyFS(now, os.DirFS(old)))
}
