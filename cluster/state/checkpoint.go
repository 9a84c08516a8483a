package state

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// CheckpointIdle is how long an unused checkpoint is kept, so that a retry or another lagging follower can reuse it.
	CheckpointIdle = 30 * time.Second
	// maxCheckpoints limits the checkpoints on disk to the latest and one that is still being sent.
	maxCheckpoints = 2
	// checkpointMaxAge is how long a checkpoint is reused for new requests. A node that repairs a diverged state needs a
	// checkpoint taken after the divergence was found, and retries until it gets one (META-9).
	checkpointMaxAge = 30 * time.Second
)

// Checkpoints provides copies of the state to send as snapshots. A checkpoint consists of hard links. It is cheap to
// create but pins files that the state has since rewritten, so few are kept and only briefly. It is safe for concurrent
// use.
type Checkpoints struct {
	dir   string
	state *meta.State
	// logHolds reports whether the log contains an entry. A checkpoint is useless once its last entry has been compacted.
	logHolds func(index uint64) bool
	// stream wraps the reader of each archive.
	stream func(io.Reader) io.Reader
	// fatal is kv.Options.Fatal for a checkpoint while it is being sealed.
	fatal func(error)

	// mu guards all, and is held while a checkpoint is created.
	mu  sync.Mutex
	all []*checkpoint
}

type checkpoint struct {
	path     string
	witness  *metav1.Witness
	files    []archiveFile
	created  time.Time
	readers  int
	lastUsed time.Time // when it was created or last released
}

// NewCheckpoints returns the checkpoints of a state, which are stored in dataDir. held reports whether the log contains
// an entry, stream wraps the reader of each archive, and fatal is used as kv.Options.Fatal.
func NewCheckpoints(dataDir string, state *meta.State, held func(index uint64) bool, stream func(io.Reader) io.Reader,
	fatal func(error)) *Checkpoints {
	return &Checkpoints{dir: filepath.Join(dataDir, outgoingName), state: state, logHolds: held, stream: stream, fatal: fatal}
}

// Open returns the archive of a checkpoint from which a follower can continue with this node's log.
func (c *Checkpoints) Open() (*raft.SnapshotMeta, io.ReadCloser, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cp, err := c.getOrCreate()
	if err != nil {
		return nil, nil, fmt.Errorf("open a checkpoint to send: %w", err)
	}
	m := metaOf(cp.witness)
	m.Size = archiveSize(cp.files)
	cp.readers++
	archive := &archiveReader{dir: cp.path, files: cp.files, onClose: func() { c.release(cp) }}
	return m, struct {
		io.Reader
		io.Closer
	}{c.stream(archive), archive}, nil
}

// getOrCreate returns the latest checkpoint if it is recent, and otherwise creates one. It reuses an older one only if
// maxCheckpoints are in use.
func (c *Checkpoints) getOrCreate() (*checkpoint, error) {
	if cp := c.latest(); cp != nil && time.Since(cp.created) < checkpointMaxAge {
		return cp, nil
	}
	if err := c.removeIdle(0); err != nil {
		return nil, err
	}
	if len(c.all) >= maxCheckpoints {
		if cp := c.latest(); cp != nil {
			return cp, nil
		}
		return nil, fmt.Errorf("%d are being sent already", len(c.all))
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(c.dir, randomName())
	cp, err := c.create(path)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(path))
	}
	c.all = append(c.all, cp)
	return cp, nil
}

// latest returns the newest checkpoint if the log still contains its last entry, and otherwise nil.
func (c *Checkpoints) latest() *checkpoint {
	if n := len(c.all); n > 0 && c.logHolds(c.all[n-1].witness.GetIndex()) {
		return c.all[n-1]
	}
	return nil
}

// create takes a checkpoint while entries are still being applied. It then seals the copy with a witness for what it
// contains, so that index, term, configuration and rows are consistent.
func (c *Checkpoints) create(path string) (*checkpoint, error) {
	if err := c.state.Checkpoint(path); err != nil {
		return nil, err
	}
	// Still disables compactions, which would take longer than sending the copy.
	store, err := kv.Open(path, kv.Options{Still: true, Fatal: c.fatal})
	if err != nil {
		return nil, err
	}
	w, err := meta.Seal(store)
	if err := errors.Join(err, store.Close()); err != nil {
		return nil, err
	}
	files, err := listArchiveFiles(path)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return &checkpoint{path: path, witness: w, files: files, created: now, lastUsed: now}, nil
}

func (c *Checkpoints) release(cp *checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cp.readers--
	cp.lastUsed = time.Now()
}

// Sweep removes the checkpoints that have been unused for at least idle.
func (c *Checkpoints) Sweep(idle time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.removeIdle(idle)
}

func (c *Checkpoints) removeIdle(idle time.Duration) error {
	var errs []error
	rest := c.all[:0]
	for _, cp := range c.all {
		if cp.readers > 0 || time.Since(cp.lastUsed) < idle {
			rest = append(rest, cp)
			continue
		}
		errs = append(errs, os.RemoveAll(cp.path))
	}
	clear(c.all[len(rest):])
	c.all = rest
	return errors.Join(errs...)
}
