// Package raftlog keeps Raft's log and votes on disk, and compares them with the state before Raft starts.
//
// It promises that what it has stored outlives a power cut, that the log never begins above what the state witnesses,
// and that no instant of a deletion leaves a hole. A write that fails ends the node. It does not decide what is
// compacted, nor when, and it does not look into commands.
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

// cacheBytes bounds the recent entries kept in memory: what followers that
// keep up are sent, and what the state is about to apply. Raft's own cache counts entries, of which one may be as
// large as a thousand others.
const cacheBytes = 16 << 20

// Store is Raft's log and stable store: raft-boltdb and its tail (tail.go) under a cache bounded in
// bytes. It reports itself monotonic, shows its writes to Begin,
// and calls Fail on an error of a write: a log write that was given
// up may still land, so the process ends rather than going on.
// Safe for concurrent use as raft.LogStore demands.
type Store struct {
	disk  Disk
	fail  func(error)
	limit int64
	// begin is Config.Begin.
	begin func(what string) (done func())
	// writes has room for one write: Raft has one writer for
	// the log and another for votes. A channel, since the wait for a disk may be long
	// and the simulation's time passes only while no goroutine waits for a mutex.
	writes chan struct{}

	// interrupt ends a compaction between two of its steps.
	interrupt atomic.Bool

	// mu guards the cache: entries lo..lo+len-1, bytes in all; and sizes and grown.
	mu     sync.Mutex
	lo     uint64
	recent []*raft.Log
	bytes  int64
	sizes  sizes
	// grown is closed, and made anew, when entries were stored.
	grown chan struct{}
}

// Disk is what the log stands on; raft-boltdb with its tail is it.
type Disk interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Config is what Open needs.
type Config struct {
	// Dir is the folder of the log; it must be there. Required.
	Dir string
	// Fail is told of a write that failed: the process must end. Required.
	Fail func(error)
	// Begin is told as a write begins, and by its answer as it ends; nil: nobody is.
	Begin func(what string) (done func())
	// Disk answers what stands under the log, in place of the disk that it is given; nil: that disk.
	Disk func(Disk) Disk
	// Grain is how finely the size of the log is known, in bytes. Default, and the most: 256 KiB.
	Grain int64
	// Tail says whether the newest entries may stand in log.tail alone, where an append costs one sync instead of two; nil: never.
	// Danger: a release that knows only log.db, started after a crash, would lack entries that this node has acknowledged.
	Tail func() bool
}

// Open opens the log, or makes it. It pairs with Close.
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
	whole, settled, err := openTail(bolt, filepath.Join(dir, tailName), cfg.Tail)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log in %s: %w", dir, err), bolt.Close())
	}
	for _, l := range settled {
		sizes.add(l.Index, entryBytes(l))
	}
	// A synced file whose name is lost in a power cut is lost (CLUSTER-1).
	if err := errors.Join(disk.SyncFolder(dir), disk.SyncFolder(filepath.Dir(dir))); err != nil {
		return nil, errors.Join(fmt.Errorf("open log in %s: %w", dir, err), whole.Close())
	}
	s := newStore(whole, cfg.Fail)
	if cfg.Disk != nil {
		s.disk = cfg.Disk(whole)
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

// IsMonotonic makes Raft empty the log after a snapshot was installed, rather
// than leave a gap with stale entries below it.
func (s *Store) IsMonotonic() bool { return true }

// write runs one change of the disk where everybody can see how long it takes.
func (s *Store) write(what string, change func() error) error {
	done := s.begin(what + " in the log")
	s.writes <- struct{}{}
	err := change()
	<-s.writes
	done()
	if err != nil {
		err = fmt.Errorf("%s in the log: %w", what, err)
		s.fail(err)
	}
	return err
}

// FirstIndex is that of the oldest entry, 0 without any.
func (s *Store) FirstIndex() (uint64, error) { return s.disk.FirstIndex() }

// LastIndex is that of the newest entry, 0 without any.
func (s *Store) LastIndex() (uint64, error) { return s.disk.LastIndex() }

// GetLog reads one entry, from memory where it can.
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

// StoreLog is StoreLogs of one.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs adds entries; they are durable once it returns.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if err := s.write("store entries", func() error { return s.disk.StoreLogs(logs) }); err != nil {
		return err
	}
	s.remember(logs)
	return nil
}

// Grown answers what is closed as soon as more entries are stored. Ask for it before looking, and none is missed.
func (s *Store) Grown() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.grown
}

// remember adds entries that are durable, forgets the oldest beyond the bound, and tells who waits.
func (s *Store) remember(logs []*raft.Log) {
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

// Set stores a value of Raft's, such as its vote.
func (s *Store) Set(key, value []byte) error {
	return s.write("store "+string(key), func() error { return s.disk.Set(key, value) })
}

// Get answers what Set has stored.
func (s *Store) Get(key []byte) ([]byte, error) { return s.disk.Get(key) }

// SetUint64 stores a number of Raft's, such as its term.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.write("store "+string(key), func() error { return s.disk.SetUint64(key, value) })
}

// GetUint64 answers what SetUint64 has stored.
func (s *Store) GetUint64(key []byte) (uint64, error) { return s.disk.GetUint64(key) }

// Close lets go of the disk.
func (s *Store) Close() error { return s.disk.Close() }
