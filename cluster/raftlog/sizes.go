package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// segmentBytes is the default and maximum target size of a segment. It determines how precisely sizes are tracked.
const segmentBytes = 256 << 10

// sizeIndex tracks the approximate size of the log, so that the log can be compacted to a size limit. It groups
// consecutive entries into segments: a segment covers the entries from its first index up to the next segment's. Store.mu
// guards it.
type sizeIndex struct {
	segments []segment
	// next is the index after the last entry.
	next  uint64
	total int64
	// grain is the target size of a segment. Zero, as during measureLog, means segmentBytes.
	grain int64
}

type segment struct {
	first uint64
	bytes int64
}

// add records the size of an entry. If index does not follow the last entry, the entries from index on are dropped first.
// Raft never leaves a gap.
func (z *sizeIndex) add(index uint64, bytes int64) {
	if len(z.segments) == 0 || index != z.next {
		z.cutAbove(index - 1)
	}
	if n := len(z.segments); n == 0 || z.segments[n-1].bytes >= cmp.Or(z.grain, segmentBytes) {
		z.segments = append(z.segments, segment{first: index})
	}
	z.segments[len(z.segments)-1].bytes += bytes
	z.next, z.total = index+1, z.total+bytes
}

// cutAbove removes the entries after index.
func (z *sizeIndex) cutAbove(index uint64) {
	for n := len(z.segments); n > 0; n-- {
		s := &z.segments[n-1]
		if s.first <= index {
			z.shrink(s, z.next-s.first, index+1-min(index+1, s.first))
			break
		}
		z.total -= s.bytes
		z.next = s.first
		z.segments = z.segments[:n-1]
	}
	if len(z.segments) > 0 {
		z.next = min(z.next, index+1)
	}
}

// cutBelow removes the entries before index.
func (z *sizeIndex) cutBelow(index uint64) {
	for len(z.segments) > 0 {
		s, end := &z.segments[0], z.next
		if len(z.segments) > 1 {
			end = z.segments[1].first
		}
		if end > index {
			if s.first < index {
				z.shrink(s, end-s.first, end-index)
				s.first = index
			}
			return
		}
		z.total -= s.bytes
		z.segments = z.segments[1:]
	}
}

// shrink reduces a segment's size in proportion, when its number of entries drops from oldCount to newCount.
func (z *sizeIndex) shrink(s *segment, oldCount, newCount uint64) {
	if newCount >= oldCount {
		return
	}
	kept := int64(float64(s.bytes) * float64(newCount) / float64(oldCount))
	z.total -= s.bytes - kept
	s.bytes = kept
}

// tail returns the first index of the longest suffix of the log that consists of whole segments and takes at most bytes.
// It returns next if the last segment alone is larger.
func (z *sizeIndex) tail(bytes int64) uint64 {
	at, sum := z.next, int64(0)
	for i := len(z.segments) - 1; i >= 0; i-- {
		sum += z.segments[i].bytes
		if sum > bytes {
			break
		}
		at = z.segments[i].first
	}
	return at
}

// measureLog reads the sizes of all entries in a log file. It visits every leaf page, which adds little cost: bbolt does
// the same when it opens a file without a saved freelist. bbolt panics on an invalid page, so measureLog runs before
// anything else reads the file and turns that panic into an error.
func measureLog(path string) (z sizeIndex, err error) {
	if exists, err := disk.HasContent(path); err != nil || !exists {
		return z, err
	}
	defer func() {
		if p := recover(); p != nil {
			err = corruptionError(path, fmt.Errorf("%v", p))
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	var system syscall.Errno
	if errors.Is(err, berrors.ErrTimeout) || errors.As(err, &system) {
		return z, fmt.Errorf("measure log: %w", err)
	}
	if err != nil {
		return z, corruptionError(path, err)
	}
	err = db.View(func(tx *bbolt.Tx) error {
		// Reading mapped memory beyond the end of the file would crash the process.
		if info, err := os.Stat(path); err == nil && info.Size() < tx.Size() {
			return corruptionError(path, fmt.Errorf("it has %d bytes and should have %d", info.Size(), tx.Size()))
		}
		logs := tx.Bucket([]byte("logs"))
		if logs == nil { // the first start was interrupted
			return nil
		}
		return logs.ForEach(func(k, v []byte) error {
			if len(k) == 8 {
				z.add(binary.BigEndian.Uint64(k), int64(len(v)+entryOverhead))
			}
			return nil
		})
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return z, fmt.Errorf("measure log: %w", err)
	}
	return z, nil
}

func corruptionError(path string, err error) error {
	return fmt.Errorf("%s is damaged: %w; %s", path, err, disk.StartAnew)
}

// entryOverhead is the approximate size of an entry without its payload, in memory and on disk.
const entryOverhead = 128

// entryBytes returns the approximate size of an entry.
func entryBytes(l *raft.Log) int64 { return int64(len(l.Data)+len(l.Extensions)) + entryOverhead }

// Bytes returns the approximate size of the log's entries on disk.
func (s *Store) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sizes.total
}

// Tail returns the first index of the longest suffix of the log that takes at most about bytes, and the index after the
// last entry.
func (s *Store) Tail(bytes int64) (from, next uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sizes.tail(bytes), s.sizes.next
}

// Holds reports whether the log contains an entry at index.
func (s *Store) Holds(index uint64) bool {
	var l raft.Log
	return index > 0 && s.GetLog(index, &l) == nil
}

// Matches reports whether the log contains an entry with the given index and term.
func (s *Store) Matches(index, term uint64) bool {
	var l raft.Log
	return index > 0 && s.GetLog(index, &l) == nil && l.Term == term
}

// Continues reports whether the log can follow a state that was applied up to w: the log either contains the entry with
// w's index and term, or starts right after that index.
func (s *Store) Continues(w *metav1.Witness) bool {
	first, err := s.FirstIndex()
	return s.Matches(w.GetIndex(), w.GetTerm()) || (err == nil && first == w.GetIndex()+1)
}
