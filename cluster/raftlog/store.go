// Package raftlog stores the Raft log, current term and vote on disk, and checks them against the state machine before
// Raft starts.
//
// # Guarantees
//
//   - Stored data survives a power failure.
//   - The log never starts later than right after the state's snapshot point (its witness).
//   - A deletion never leaves a gap in the log, even temporarily.
//   - A failed write stops the node.
//
// # Non-guarantees
//
//   - The package does not decide what to compact or when, and does not interpret commands.
package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// cacheBytes limits the cache of recent entries, which serves up-to-date followers and the state machine. Raft's own
// cache is limited by count, which is unsuitable because one entry can be a thousand times larger than another.
const cacheBytes = 16 << 20

// Store implements raft.LogStore and raft.StableStore with raft-boltdb, a tail file for the newest entries, and a
// size-limited cache. It reports each write to Config.Begin. If a write fails, it calls Config.Fail, because the write
// may still reach the disk and the node cannot safely continue. It is safe for concurrent use.
type Store struct {
	disk  Disk
	fail  func(error)
	limit int64
	// begin is Config.Begin.
	begin func(op string) (done func())
	// writes serializes Raft's two writers, one for the log and one for votes. It is a channel because a disk wait can be
	// long, and simulated time (testing/synctest) does not advance while a goroutine waits for a mutex.
	writes chan struct{}

	// interrupt aborts a compaction between two steps.
	interrupt atomic.Bool

	// mu guards the fields below. The cache, recent, starts at index lo and has a total size of bytes.
	mu     sync.Mutex
	lo     uint64
	recent []*raft.Log
	bytes  int64
	sizes  sizeIndex
	// grown is closed and replaced whenever entries are stored.
	grown chan struct{}
}

// Disk is the storage underneath a Store.
type Disk interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Config configures a Store.
type Config struct {
	// Dir is the log's directory, which must exist. Required.
	Dir string
	// Fail is called when a write fails, and must stop the process. Required.
	Fail func(error)
	// Begin, if not nil, is called when a write starts. The function that it returns is called when the write ends.
	Begin func(op string) (done func())
	// Disk, if not nil, wraps or replaces the underlying storage.
	Disk func(Disk) Disk
	// Grain is the granularity of size tracking, in bytes. The default and maximum is 256 KiB.
	Grain int64
	// Tail reports whether the newest entries may be stored only in log.tail, where an append costs one sync instead of
	// two. Nil means never. Warning: a release that reads only log.db would lose acknowledged entries if it were started
	// after a crash.
	Tail func() bool
}

// Open opens or creates the log. The caller must close it.
func Open(cfg Config) (*Store, error) {
	dir := cfg.Dir
	sizes, err := measureLog(filepath.Join(dir, "log.db"))
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", dir, err)
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path:                    filepath.Join(dir, "log.db"),
		MsgpackUseNewTimeFormat: true,
		BoltOptions: &bbolt.Options{
			Timeout:        time.Second,
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", dir, err)
	}
	storage, flushed, err := openTail(bolt, filepath.Join(dir, tailName), cfg.Tail)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log in %s: %w", dir, err), bolt.Close())
	}
	for _, l := range flushed {
		sizes.add(l.Index, entryBytes(l))
	}
	// Sync the directories too, or a power failure could lose the new files (CLUSTER-1).
	if err := errors.Join(disk.SyncFolder(dir), disk.SyncFolder(filepath.Dir(dir))); err != nil {
		return nil, errors.Join(fmt.Errorf("open log in %s: %w", dir, err), storage.Close())
	}
	s := newStore(storage, cfg.Fail)
	if cfg.Disk != nil {
		s.disk = cfg.Disk(storage)
	}
	if cfg.Begin != nil {
		s.begin = cfg.Begin
	}
	s.sizes = sizes
	s.sizes.grain = min(segmentBytes, cmp.Or(cfg.Grain, segmentBytes))
	return s, nil
}

func newStore(disk Disk, fail func(error)) *Store {
	return &Store{disk: disk, fail: fail, limit: cacheBytes, writes: make(chan struct{}, 1), grown: make(chan struct{}),
		begin: func(string) func() { return func() {} }}
}

// IsMonotonic returns true, which makes Raft clear the log after a snapshot is installed instead of leaving a gap.
func (s *Store) IsMonotonic() bool { return true }

// write runs one disk write, reporting it to Config.Begin and any error to Config.Fail.
func (s *Store) write(op string, change func() error) error {
	done := s.begin(op + " in the log")
	s.writes <- struct{}{}
	err := change()
	<-s.writes
	done()
	if err != nil {
		err = fmt.Errorf("%s in the log: %w", op, err)
		s.fail(err)
	}
	return err
}

// FirstIndex returns the index of the oldest entry, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) { return s.disk.FirstIndex() }

// LastIndex returns the index of the newest entry, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) { return s.disk.LastIndex() }

// GetLog reads one entry, from the cache if possible.
func (s *Store) GetLog(index uint64, out *raft.Log) error {
	s.mu.Lock()
	if index >= s.lo && index-s.lo < uint64(len(s.recent)) {
		*out = *s.recent[index-s.lo]
		s.mu.Unlock()
		return nil
	}
	s.mu.Unlock()
	return s.disk.GetLog(index, out)
}

// StoreLog durably appends one entry.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs durably appends entries.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if err := s.write("store entries", func() error { return s.disk.StoreLogs(logs) }); err != nil {
		return err
	}
	s.addToCache(logs)
	return nil
}

// Grown returns a channel that is closed when more entries are stored. To miss none, call it before reading the log.
func (s *Store) Grown() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grown
}

// addToCache caches entries that are durable, evicts the oldest beyond the limit, and wakes the users of Grown.
func (s *Store) addToCache(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.grown)
	s.grown = make(chan struct{})
	for _, l := range logs {
		s.sizes.add(l.Index, entryBytes(l))
		if len(s.recent) == 0 || l.Index != s.lo+uint64(len(s.recent)) {
			s.recent, s.bytes, s.lo = s.recent[:0:0], 0, l.Index
		}
		s.recent = append(s.recent, l)
		s.bytes += entryBytes(l)
	}
	for s.bytes > s.limit && len(s.recent) > 0 {
		s.bytes -= entryBytes(s.recent[0])
		s.recent[0] = nil
		s.recent = s.recent[1:]
		s.lo++
	}
}

// Set durably stores a value for Raft, such as its vote.
func (s *Store) Set(key, value []byte) error {
	return s.write("store "+string(key), func() error { return s.disk.Set(key, value) })
}

// Get returns a value stored by Set.
func (s *Store) Get(key []byte) ([]byte, error) { return s.disk.Get(key) }

// SetUint64 durably stores a number for Raft, such as the current term.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.write("store "+string(key), func() error { return s.disk.SetUint64(key, value) })
}

// GetUint64 returns a number stored by SetUint64.
func (s *Store) GetUint64(key []byte) (uint64, error) { return s.disk.GetUint64(key) }

// Close closes the underlying storage.
func (s *Store) Close() error { return s.disk.Close() }
