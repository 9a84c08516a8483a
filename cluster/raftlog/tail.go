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

// lapKey is where the database keeps the number of the lap.
const lapKey = "PontoonTailLap"

// tailed is a database whose newest entries stand in a small file beside it. bbolt rewrites a path of its tree and syncs
// twice for each append; the file takes one block and one sync.
//
//	StoreLogs ─► a record in the file ─ file full, deletion, Close, or Open after a crash ─► settle
//	settle:      all its entries into the database ─► lap 0 in the database
//	a new lap:   its first record at the start of the file ─► its number in the database
//
// Only records of the lap that the database names count, and there is at least one: so a file that was emptied or exchanged
// shows. A crash between the two writes of a settling stores the same entries again; nothing is deleted or replaced before
// the second, so nothing that was deleted comes back. Lap 0 says that the database is the whole log, as it is after Close.
type tailed struct {
	Disk
	allowed func() bool

	// writing is held by who changes entries. It guards file, lap and failed.
	writing sync.Mutex
	file    *tailFile
	lap     uint64
	// failed is the first error of a change. It may have landed, so nobody knows which lap the database names.
	failed error

	// mu guards entries: those of this lap, without a gap.
	mu      sync.Mutex
	entries []*raft.Log
}

// openTail settles what a crash has left in the file at path, and answers those entries. allowed is Config.Tail.
func openTail(db Disk, path string, allowed func() bool) (t *tailed, left []*raft.Log, err error) {
	lap, err := db.GetUint64([]byte(lapKey))
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil, fmt.Errorf("read the generation of %s: %w", path, err)
	}
	if lap != 0 {
		if left, err = readTail(path, lap); err != nil {
			return nil, nil, err
		}
	}
	file, err := openTailFile(path)
	if err != nil {
		return nil, nil, err
	}
	t = &tailed{Disk: db, allowed: allowed, file: file, lap: lap, entries: left}
	if err := t.settle(); err != nil {
		return nil, nil, errors.Join(err, file.close())
	}
	return t, left, nil
}

// StoreLog implements raft.LogStore.
func (t *tailed) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (t *tailed) StoreLogs(logs []*raft.Log) error {
	return t.change(func() error { return t.store(logs) })
}

// change runs one change of entries, unless an earlier one has failed.
func (t *tailed) change(do func() error) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.failed == nil {
		t.failed = do()
	}
	return t.failed
}

func (t *tailed) store(logs []*raft.Log) error {
	size := recordSize(logs)
	direct := size > tailBytes || t.allowed == nil || !t.allowed() || !consecutive(logs)
	if _, last := t.ends(); direct || !t.file.fits(size) || logs[0].Index != last+1 {
		if err := t.settle(); err != nil {
			return err
		}
	}
	if direct {
		return t.Disk.StoreLogs(logs)
	}
	if err := t.record(logs); err != nil {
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

// newLap is random, so that neither a file that another database has left nor the bytes of an old entry pass for a record.
func newLap() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails (crypto/rand)
	return binary.BigEndian.Uint64(b[:]) | 1
}

// record makes entries durable in the file, and begins a lap with them if there is none.
func (t *tailed) record(logs []*raft.Log) error {
	if t.lap != 0 {
		return t.file.add(t.lap, logs)
	}
	lap := newLap()
	if err := t.file.add(lap, logs); err != nil {
		return err
	}
	if err := t.SetUint64([]byte(lapKey), lap); err != nil {
		return fmt.Errorf("begin a new generation of the log tail: %w", err)
	}
	t.lap = lap
	return nil
}

// settle moves the entries of this lap into the database, and ends it.
func (t *tailed) settle() error {
	if t.lap == 0 {
		return nil
	}
	if err := t.Disk.StoreLogs(t.entries); err != nil {
		return fmt.Errorf("flush the log tail: %w", err)
	}
	if err := t.SetUint64([]byte(lapKey), 0); err != nil {
		return fmt.Errorf("flush the log tail: %w", err)
	}
	t.lap = 0
	t.file.rewind()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = nil
	return nil
}

// DeleteRange implements raft.LogStore.
func (t *tailed) DeleteRange(low, high uint64) error {
	return t.change(func() error {
		if first, _ := t.ends(); high >= first {
			if err := t.settle(); err != nil {
				return err
			}
		}
		return t.Disk.DeleteRange(low, high)
	})
}

// ends answers the first and the last index of this lap, 0 without entries. Readers ask it before the database: entries
// move there, and never back.
func (t *tailed) ends() (first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.entries) == 0 {
		return 0, 0
	}
	return t.entries[0].Index, t.entries[len(t.entries)-1].Index
}

// FirstIndex implements raft.LogStore.
func (t *tailed) FirstIndex() (uint64, error) {
	first, _ := t.ends()
	settled, err := t.Disk.FirstIndex()
	if settled == 0 || first != 0 && first < settled {
		return first, err
	}
	return settled, err
}

// LastIndex implements raft.LogStore.
func (t *tailed) LastIndex() (uint64, error) {
	_, last := t.ends()
	settled, err := t.Disk.LastIndex()
	return max(last, settled), err
}

// GetLog implements raft.LogStore.
func (t *tailed) GetLog(index uint64, out *raft.Log) error {
	t.mu.Lock()
	if len(t.entries) > 0 && index >= t.entries[0].Index && index-t.entries[0].Index < uint64(len(t.entries)) {
		*out = *t.entries[index-t.entries[0].Index]
		t.mu.Unlock()
		return nil
	}
	t.mu.Unlock()
	return t.Disk.GetLog(index, out)
}

// Close leaves the whole log in the database.
func (t *tailed) Close() error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return errors.Join(t.settle(), t.file.close(), t.Disk.Close())
}
