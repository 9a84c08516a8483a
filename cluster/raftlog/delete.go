package raftlog

import (
	"errors"
	"fmt"
	"time"
)

const (
	// These limit one step of a deletion. A step is one transaction, which blocks other writes. Its cost is a sync plus
	// some work for each entry. The size of the entries matters little, because their pages are only freed.
	deleteEntries = 512
	deleteBytes   = 64 << 20
	// deletePause is the maximum pause after a step.
	deletePause = 50 * time.Millisecond
)

// errInterrupted aborts a compaction that would delay Raft's shutdown. Completed steps are not undone.
var errInterrupted = errors.New("the deletion was interrupted: the node is stopping raft")

// Interrupt aborts a running compaction after its current step, and any compaction that starts before Resume.
func (s *Store) Interrupt() { s.interrupt.Store(true) }

// Resume allows compactions again.
func (s *Store) Resume() { s.interrupt.Store(false) }

// DeleteRange deletes entries in steps, so that writes can continue. It deletes a prefix of the log (a compaction) in
// ascending order and any other range in descending order. The log therefore never has a gap and never starts after the
// snapshot point. A write error is passed to Config.Fail.
func (s *Store) DeleteRange(low, high uint64) error {
	first, err := s.disk.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.disk.LastIndex()
	if err != nil {
		return err
	}
	if first == 0 || high < first || low > last {
		return nil
	}
	low, high = max(low, first), min(high, last)
	if low == first && high < last {
		return s.deletePrefix(low, high)
	}
	return s.deleteSuffix(low, high)
}

// deletePrefix compacts the log, alternating with appends. It keeps the entry at high, which may be the snapshot's last
// included entry. A later leader whose entries start right after it uses it for the consistency check. Without it, a node
// with conflicting entries after it would reject that leader forever.
func (s *Store) deletePrefix(low, high uint64) error {
	for high--; low <= high; {
		if s.interrupt.Load() {
			return errInterrupted
		}
		began := time.Now()
		to := min(high, low+s.stepEntries()-1)
		if err := s.deleteStep(low, to); err != nil {
			return err
		}
		low = to + 1
		// Leave the disk to other writers for as long as the step took, up to deletePause.
		time.Sleep(min(time.Since(began), deletePause))
	}
	return nil
}

// deleteSuffix removes entries that conflict with a new leader's, or clears the log when a snapshot is installed.
func (s *Store) deleteSuffix(low, high uint64) error {
	for low <= high {
		from := high - min(high-low, s.stepEntries()-1)
		if err := s.deleteStep(from, high); err != nil {
			return err
		}
		high = from - 1
	}
	return nil
}

// stepEntries returns how many entries to delete in one transaction.
func (s *Store) stepEntries() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, avgBytes := int64(deleteEntries), int64(1)
	if len(s.sizes.segments) > 0 {
		avgBytes = max(1, s.sizes.total/max(1, int64(s.sizes.next-s.sizes.segments[0].first)))
	}
	return uint64(max(1, min(entries, deleteBytes/avgBytes)))
}

func (s *Store) deleteStep(low, high uint64) error {
	// Evict first, so that the cache never serves an entry that is no longer on disk.
	s.mu.Lock()
	s.uncache(low, high)
	s.mu.Unlock()
	err := s.write(fmt.Sprintf("delete %d to %d", low, high), func() error {
		return s.disk.DeleteRange(low, high)
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sizes.segments) > 0 && low <= s.sizes.segments[0].first {
		s.sizes.cutBelow(high + 1)
	} else {
		s.sizes.cutAbove(low - 1)
	}
	return nil
}

// uncache evicts the entries from low to high. The cache must stay contiguous, so it is cleared unless they are a prefix
// of it.
func (s *Store) uncache(low, high uint64) {
	end := s.lo + uint64(len(s.recent)) // exclusive
	switch {
	case len(s.recent) == 0 || high < s.lo || low >= end:
	case low <= s.lo && high+1 < end:
		for ; s.lo <= high; s.lo++ {
			s.bytes -= entryBytes(s.recent[0])
			s.recent[0] = nil
			s.recent = s.recent[1:]
		}
	default:
		s.recent, s.bytes = nil, 0
	}
}
