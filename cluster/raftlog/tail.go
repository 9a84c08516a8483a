package raftlog

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// generationKey is the database key of the tail file's current generation.
const generationKey = "PontoonTailLap"

// tailStore is a database with a small write-ahead file for its newest entries. For each append, bbolt rewrites a path of
// its tree and syncs twice, whereas the file needs one block and one sync.
//
//	StoreLogs:       append a record to the file
//	flush:           store the file's entries in the database, then set the generation there to 0
//	new generation:  write its first record at the start of the file, then its number to the database
//
// A flush happens when the file is full, before its entries are deleted, at Close, and at Open after a crash. Generation
// 0 means that the database holds the whole log. Otherwise only records of the database's generation are valid, and there
// is at least one, so an emptied or replaced file is detected.
//
// After a crash between the two writes of a flush, the same entries are stored again. Nothing is deleted or overwritten
// before the second write, so deleted entries cannot reappear.
type tailStore struct {
	Disk
	allowed func() bool

	// writing serializes changes to the entries. It guards file, generation and failed.
	writing    sync.Mutex
	file       *tailFile
	generation uint64
	// failed is the first write error. That write may have reached the disk, so the database's generation is unknown
	// afterwards.
	failed error

	// mu guards entries, the consecutive entries of the current generation.
	mu      sync.Mutex
	entries []*raft.Log
}

// openTail opens the tail file at path. It flushes and returns any entries left by a crash. allowed is Config.Tail.
func openTail(db Disk, path string, allowed func() bool) (t *tailStore, left []*raft.Log, err error) {
	generation, err := db.GetUint64([]byte(generationKey))
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil, fmt.Errorf("read the generation of %s: %w", path, err)
	}
	if generation != 0 {
		if left, err = readTail(path, generation); err != nil {
			return nil, nil, err
		}
	}
	file, err := openTailFile(path)
	if err != nil {
		return nil, nil, err
	}
	t = &tailStore{Disk: db, allowed: allowed, file: file, generation: generation, entries: left}
	if err := t.flush(); err != nil {
		return nil, nil, errors.Join(err, file.close())
	}
	return t, left, nil
}

// StoreLog implements raft.LogStore.
func (t *tailStore) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (t *tailStore) StoreLogs(logs []*raft.Log) error {
	return t.change(func() error { return t.store(logs) })
}

// change runs a write, unless an earlier one has failed.
func (t *tailStore) change(do func() error) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.failed == nil {
		t.failed = do()
	}
	return t.failed
}

func (t *tailStore) store(logs []*raft.Log) error {
	size := recordSize(logs)
	direct := size > tailBytes || t.allowed == nil || !t.allowed() || !consecutive(logs)
	if _, last := t.tailRange(); direct || !t.file.fits(size) || logs[0].Index != last+1 {
		if err := t.flush(); err != nil {
			return err
		}
	}
	if direct {
		return t.Disk.StoreLogs(logs)
	}
	if err := t.writeRecord(logs); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = append(t.entries, logs...)
	return nil
}

func consecutive(logs []*raft.Log) bool {
	for i, l := range logs {
		if l.Index != logs[0].Index+uint64(i) {
			return false
		}
	}
	return len(logs) > 0
}

// newGeneration returns a random nonzero number, so that neither another database's file nor the payload of an old entry
// can be mistaken for a record.
func newGeneration() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails (crypto/rand)
	return binary.BigEndian.Uint64(b[:]) | 1
}

// writeRecord durably appends entries to the file, starting a generation if necessary.
func (t *tailStore) writeRecord(logs []*raft.Log) error {
	if t.generation != 0 {
		return t.file.add(t.generation, logs)
	}
	generation := newGeneration()
	if err := t.file.add(generation, logs); err != nil {
		return err
	}
	if err := t.SetUint64([]byte(generationKey), generation); err != nil {
		return fmt.Errorf("begin a new generation of the log tail: %w", err)
	}
	t.generation = generation
	return nil
}

// flush moves the entries of the current generation into the database and ends the generation.
func (t *tailStore) flush() error {
	if t.generation == 0 {
		return nil
	}
	if err := t.Disk.StoreLogs(t.entries); err != nil {
		return fmt.Errorf("flush the log tail: %w", err)
	}
	if err := t.SetUint64([]byte(generationKey), 0); err != nil {
		return fmt.Errorf("flush the log tail: %w", err)
	}
	t.generation = 0
	t.file.rewind()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = nil
	return nil
}

// DeleteRange implements raft.LogStore.
func (t *tailStore) DeleteRange(low, high uint64) error {
	return t.change(func() error {
		if first, _ := t.tailRange(); high >= first {
			if err := t.flush(); err != nil {
				return err
			}
		}
		return t.Disk.DeleteRange(low, high)
	})
}

// tailRange returns the first and last index of the current generation, or zeros if it is empty. Readers must check the
// tail before the database, because entries move only in that direction.
func (t *tailStore) tailRange() (first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) == 0 {
		return 0, 0
	}
	return t.entries[0].Index, t.entries[len(t.entries)-1].Index
}

// FirstIndex implements raft.LogStore.
func (t *tailStore) FirstIndex() (uint64, error) {
	first, _ := t.tailRange()
	flushed, err := t.Disk.FirstIndex()
	if flushed == 0 || (first != 0 && first < flushed) {
		return first, err
	}
	return flushed, err
}

// LastIndex implements raft.LogStore.
func (t *tailStore) LastIndex() (uint64, error) {
	_, last := t.tailRange()
	flushed, err := t.Disk.LastIndex()
	return max(last, flushed), err
}

// GetLog implements raft.LogStore.
func (t *tailStore) GetLog(index uint64, out *raft.Log) error {
	t.mu.Lock()
	if len(t.entries) > 0 && index >= t.entries[0].Index && index-t.entries[0].Index < uint64(len(t.entries)) {
		*out = *t.entries[index-t.entries[0].Index]
		t.mu.Unlock()
		return nil
	}
	t.mu.Unlock()
	return t.Disk.GetLog(index, out)
}

// Close flushes the tail, so that the database holds the whole log, and closes both.
func (t *tailStore) Close() error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return errors.Join(t.flush(), t.file.close(), t.Disk.Close())
}
