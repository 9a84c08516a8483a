package kv

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pontoon-registry/pontoon/meta/blockcache"
)

// Reader reads rows. Store, Snapshot and Batch implement it.
type Reader interface {
	// Get appends the value of key to buf and returns the result. If the key does not exist, it returns buf unchanged and
	// false.
	Get(key, buf []byte) (value []byte, found bool, err error)
	// Iterate returns an iterator over the keys in [low, high). A nil bound means unbounded. The caller must close the
	// Iterator.
	Iterate(low, high []byte) (*Iterator, error)
}

// Store is an open key-value store.
type Store struct {
	db         handle
	dir        string
	opts       handle
	watch      func(op string) (done func())
	checkSpace func() error
	disk       *reserveFS
	background *backgroundErrors
	monitor    *fatalMonitor
	// unregisterCache must be called before db is closed.
	unregisterCache func()
	// broken holds the error of the first write that panicked.
	broken atomic.Pointer[error]
}

// Open opens or creates the store in dir.
func Open(dir string, o Options) (s *Store, err error) {
	if o.Memory != nil {
		return openOn(&reserveFS{FS: o.Memory}, dir, o)
	}
	// Omit Pebble's disk health checks, which run a ticker for each file being written. Options.Watch detects slow disks.
	return openOn(&reserveFS{FS: vfs.Default, dir: dir}, dir, o)
}

func openOn(disk *reserveFS, dir string, o Options) (s *Store, err error) {
	defer guard("open "+dir, &err)
	disk.background = &backgroundErrors{}
	s = &Store{dir: dir, disk: disk, background: disk.background, watch: o.Watch, checkSpace: o.Room,
		monitor: &fatalMonitor{dir: filepath.Clean(dir), fatal: o.Fatal}}
	opts := pebbleOptions(o, s.background)
	opts.FS = disk
	opts.EnsureDefaults()
	if o.Fatal != nil {
		installMonitor(s.monitor, opts)
	}
	s.opts = opts
	s.db, s.unregisterCache, err = blockcache.Open(dir, opts)
	if err != nil {
		s.disk.release()
		return nil, err
	}
	s.monitor.running.Store(true)
	if s.watch == nil {
		s.watch = func(string) func() { return func() {} }
	}
	if s.checkSpace == nil {
		s.checkSpace = func() error { return nil }
	}
	return s, nil
}

// Trouble returns the error that is currently failing or delaying background work, such as a lack of file descriptors, or
// nil if there is none. It explains why writes are blocked.
func (s *Store) Trouble() error { return s.background.current() }

// OpenMemory opens a new, empty store in memory.
func OpenMemory() (*Store, error) {
	return Open("state", Options{Memory: NewMemory(), Memtable: 1 << 20, Cache: 1 << 20})
}

// Close syncs all committed writes and closes the store. Snapshots and iterators must be closed first, or Close returns
// an error. After a write has panicked, Close releases nothing and returns an error: the process should exit, and
// recovers from the log at its next start.
func (s *Store) Close() error {
	s.unregisterCache()
	return s.write("close", func() error {
		defer s.disk.release()
		s.monitor.running.Store(false)
		return dbOf(s).Close()
	})
}

// Get implements Reader.
func (s *Store) Get(key, buf []byte) ([]byte, bool, error) { return get(dbOf(s), key, buf) }

// Iterate implements Reader.
func (s *Store) Iterate(low, high []byte) (*Iterator, error) { return iterate(dbOf(s), low, high) }

// Set writes a row without syncing it.
func (s *Store) Set(key, value []byte) error {
	defer s.watch("write a row of the state")()
	return s.write("set", func() error { return dbOf(s).Set(key, value, pebble.NoSync) })
}

// Delete removes a row without syncing. It is not an error if the row does not exist.
func (s *Store) Delete(key []byte) error {
	defer s.watch("delete a row of the state")()
	return s.write("delete", func() error { return dbOf(s).Delete(key, pebble.NoSync) })
}

// Sync makes all previously committed writes durable.
func (s *Store) Sync() error {
	defer s.watch("sync the state")()
	return s.write("sync", func() error { return dbOf(s).LogData(nil, pebble.Sync) })
}

// Checkpoint uses hard links to make a durable copy of the store in dir, which must not exist. The copy contains all
// previously committed writes.
func (s *Store) Checkpoint(dir string) error {
	return s.write("checkpoint "+dir, func() error { return dbOf(s).Checkpoint(dir, pebble.WithFlushedWAL()) })
}

// Ingest atomically moves tables created by NewTable into the store. The tables must not overlap. Their rows may become
// durable before earlier batches; see the package documentation.
func (s *Store) Ingest(ctx context.Context, paths ...string) error {
	return s.write("ingest", func() error { return dbOf(s).Ingest(ctx, paths) })
}

// Size returns the store's disk usage in bytes.
func (s *Store) Size() uint64 { return dbOf(s).Metrics().DiskSpaceUsage() }

// Snapshot is a read-only, point-in-time view of the store.
type Snapshot struct{ snap handle }

// Snapshot returns a snapshot, which the caller must close. Overwritten rows keep their disk space while it is open.
func (s *Store) Snapshot() (sn *Snapshot, err error) {
	defer guard("snapshot", &err)
	return &Snapshot{snap: dbOf(s).NewSnapshot()}, nil
}

// Get implements Reader. It is safe for concurrent use.
func (s *Snapshot) Get(key, buf []byte) ([]byte, bool, error) { return get(snapshotOf(s), key, buf) }

// Iterate implements Reader. It is safe for concurrent use.
func (s *Snapshot) Iterate(low, high []byte) (*Iterator, error) {
	return iterate(snapshotOf(s), low, high)
}

// Close releases the snapshot, which must not be used afterwards.
func (s *Snapshot) Close() (err error) {
	defer guard("close snapshot", &err)
	return snapshotOf(s).Close()
}

func get(r pebble.Reader, key, buf []byte) (_ []byte, _ bool, err error) {
	defer guard("get", &err)
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return buf, false, nil
	}
	if err != nil {
		return buf, false, err
	}
	buf = append(buf, value...)
	return buf, true, closeValue(closer)
}

func closeValue(c io.Closer) error {
	if c == nil {
		return nil
	}
	return c.Close()
}
