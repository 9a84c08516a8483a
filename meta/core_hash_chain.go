package meta

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The hash chain lets nodes check that their states are equal (META-9). The head of the chain after a command is
//
//	SHA-256( previous head | for each write in key order: op, u32 length, key, [u32 length, value] )
//
// op is 1 for a set and 0 for a delete. A command that writes nothing leaves the head unchanged. The clock of a log entry
// is hashed as if it were a command before the entry's first. Rows for which outsideHash is true are skipped, because
// they differ between healthy nodes or say nothing about the registry.

const (
	// hashRecordInterval is the number of log indexes between two recorded hashes.
	hashRecordInterval = 1000
	// hashRecordsKept limits the recorded hashes.
	hashRecordsKept = 1000
	// recentHashesKept is the number of latest indexes whose hashes are kept in memory. It reaches back to a recorded hash.
	recentHashesKept = 2 * hashRecordInterval
)

type chainHash [sha256.Size]byte

// recentHashes holds the heads of the chain at the latest indexes, so that nodes need not wait for the next recorded hash to
// compare their states. It is safe for concurrent use.
type recentHashes struct {
	mu      sync.Mutex
	indexes [recentHashesKept]uint64
	heads   [recentHashesKept]chainHash
}

func (r *recentHashes) add(index uint64, head chainHash) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := index % recentHashesKept
	r.indexes[slot], r.heads[slot] = index, head
}

func (r *recentHashes) get(index uint64) (head chainHash, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := index % recentHashesKept
	return r.heads[slot], index > 0 && r.indexes[slot] == index
}

// write sets or deletes one row.
type write struct {
	key   string
	value []byte
	del   bool
}

// extend returns the head of the chain after writes, which must be sorted by key.
func (head chainHash) extend(writes []write) chainHash {
	h := sha256.New()
	h.Write(head[:])
	var size [4]byte
	field := func(s []byte) {
		binary.BigEndian.PutUint32(size[:], uint32(len(s)))
		h.Write(size[:])
		h.Write(s)
	}
	chained := false
	for _, w := range writes {
		if outsideHash(w.key) {
			continue
		}
		chained = true
		if w.del {
			h.Write([]byte{0})
			field([]byte(w.key))
			continue
		}
		h.Write([]byte{1})
		field([]byte(w.key))
		field(w.value)
	}
	if !chained {
		return head
	}
	var out chainHash
	h.Sum(out[:0])
	return out
}

// hashRecordIndex returns the last multiple of hashRecordInterval at or below index, and whether the state passes it when
// it advances from applied to index. That multiple may never be delivered itself, because Raft's internal entries need
// not reach the state.
func hashRecordIndex(applied, index uint64) (at uint64, ok bool) {
	at = index - index%hashRecordInterval
	return at, at > applied && at != 0
}

// Hash returns the applied index and the head of the hash chain at that index. It is safe for concurrent use.
func (s *State) Hash() (index uint64, sum []byte) {
	m := s.latest.Load()
	return m.index, append([]byte(nil), m.head[:]...)
}

// HashAt returns the hash at index, which must be a multiple of 1,000 within the last million indexes, or one of the last
// 2,000 indexes at which the state has been since it was opened. Otherwise it returns KIND_UNKNOWN. Nodes compare these hashes
// to detect divergence (META-9).
func (s *State) HashAt(index uint64) ([]byte, error) {
	v := s.View()
	defer v.Close()
	if head, ok := v.backing.recent.get(index); ok && index <= v.Index() {
		return head[:], nil
	}
	var row metav1.Chain
	found := v.read(indexKey(nil, rangeHashRecord, index), &row)
	return lookupResult(v, row.GetSha256(), found, metav1.Noun_NOUN_CURSOR,
		"hash note: none at index %d, expected one of the last %d multiples of %d", index, hashRecordsKept, hashRecordInterval)
}

// NotedIndexes returns at most n indexes at which a hash was recorded, newest first. Older ones are spaced increasingly
// far apart, so that a node has some in common with another that is far behind.
func (s *State) NotedIndexes(n int) []uint64 {
	applied, _ := s.Applied()
	var out []uint64
	step := uint64(hashRecordInterval)
	const span = hashRecordsKept * hashRecordInterval
	for at := applied - applied%hashRecordInterval; at > 0 && len(out) < n && applied-at < span; at -= min(at, step) {
		if len(out) >= n/2 {
			step *= 2
		}
		if _, err := s.HashAt(at); err == nil {
			out = append(out, at)
		}
	}
	return out
}
