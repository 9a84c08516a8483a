package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Entries returns, in order, the applied entries above index after from this node's log, for archiving. Configuration
// entries have no data. Entries stops after limit bytes of data, but returns at least one entry. chain is the head of the
// state's hash chain (META-9) after the last returned entry, or nil if more entries follow.
//
// The error is KIND_UNKNOWN if the log no longer reaches back to after, because it was compacted or a snapshot was
// installed.
func (n *Node) Entries(after uint64, limit int64) (entries []meta.LogEntry, chain []byte, err error) {
	through, head := n.state.Hash()
	if through <= after {
		return nil, head, nil
	}
	if err := checkNotCompacted(n.logs, after); err != nil {
		return nil, nil, err
	}
	for index, size := after+1, int64(0); index <= through && size < limit; index++ {
		var l raft.Log
		err := n.logs.GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			return nil, nil, compactedError(after)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read entry %d: %w", index, err)
		}
		switch l.Type {
		case raft.LogCommand:
			entries = append(entries, meta.LogEntry{Index: l.Index, Term: l.Term, Data: l.Data})
		case raft.LogConfiguration:
			entries = append(entries, meta.LogEntry{Index: l.Index, Term: l.Term})
		}
		size += int64(len(l.Data))
	}
	// Check again, because a snapshot install may have replaced an entry with its stub, which the loop skips as a Raft
	// no-op. A stub is always the first entry of the log, and the first index only rises, so this check detects it.
	if err := checkNotCompacted(n.logs, after); err != nil {
		return nil, nil, err
	}
	if len(entries) > 0 && entries[len(entries)-1].Index == through {
		chain = head
	}
	return entries, chain, nil
}

// checkNotCompacted returns an error if the entry at index is no longer in the log.
func checkNotCompacted(logs *raftlog.Store, index uint64) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read first index of the log: %w", err)
	}
	if (first <= index && first > 0) || (index == 0 && first == 1) {
		return nil
	}
	return compactedError(index)
}

func compactedError(after uint64) error {
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_CURSOR, "the log has been compacted past entry %d", after)
}
