package cluster

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
)

// leaderTerm is the term that this node leads, and what the node may say and stamp as its leader: nothing before the
// term is opened, nor after it was deposed. Safe for concurrent use.
type leaderTerm struct {
	id    string
	cfg   *Config
	raft  *handle
	state *meta.State
	logs  *raftlog.Store
	space *disk.Space
	// trusted refuses while this node's state is known to be wrong (META-9).
	trusted func() error
	opened  atomic.Pointer[opened]
}

// opened is a term whose opening command is applied. Immutable.
type opened struct {
	term uint64
	// index is that of the opening command: what this node has above it while it leads is of this term.
	index uint64
	// base is the state's clock at since; from there the leader's monotonic time counts (META-1).
	base  int64
	since time.Time
}

// stamp is the time of an entry, refused while this node does not lead an opened term.
func (t *leaderTerm) stamp() (clusterTime, wallTime int64, err error) {
	if err := t.trusted(); err != nil {
		return 0, 0, err // what this state would answer is not what the others' will
	}
	o := t.opened.Load()
	if term, leads := t.raft.leads(); o == nil || !leads || term != o.term {
		return 0, 0, refusal.Unavailable("node %s is not the leader, or was only just elected", t.id)
	}
	if err := t.space.Low(); err != nil {
		return 0, 0, refusal.Unavailable("node %s is the leader but does not accept writes: %v", t.id, err)
	}
	return o.base + int64(time.Since(o.since)), t.cfg.Now().UnixNano(), nil
}

// of answers the term of an applied entry if it is one of the term that
// this node leads now, else 0. Asked before the entry was there it might name a
// term that the node has led, lost and won a later one after; a follower that
// still holds an entry of that term there would take it for committed (learn).
func (t *leaderTerm) of(index uint64) uint64 {
	o := t.opened.Load()
	if term, leads := t.raft.leads(); o == nil || !leads || term != o.term || index < o.index {
		return 0
	}
	return o.term
}

// readIndex answers as the leader: term, leadership and the opened term first,
// then R and the voters, then the term again: whatever it says is of one term.
func (t *leaderTerm) readIndex() (ledger.ReadIndex, error) {
	before, leads := t.raft.leads()
	o := t.opened.Load()
	if !leads || o == nil || o.term != before {
		return ledger.ReadIndex{}, refusal.Unavailable("node %s is not the leader, or was only just elected", t.id)
	}
	index, indexTerm, err := t.committed()
	if err != nil {
		return ledger.ReadIndex{}, err
	}
	at := ledger.ReadIndex{Term: before, Index: index, IndexTerm: indexTerm, Voters: voters(t.raft.configuration())}
	if after, leads := t.raft.leads(); !leads || after != before {
		return ledger.ReadIndex{}, refusal.Unavailable("node %s lost leadership while it handled the request", t.id)
	}
	return at, nil
}

// committed is the last command that Raft has committed here, or what the state has reached, whichever is later, and its
// term. A follower may have applied it before the leader's own state did, and shown it to a reader: no later read may be
// answered from a state without it. Entries that no state sees are left out, so whoever waits for it does not wait in vain.
func (t *leaderTerm) committed() (index, term uint64, err error) {
	index, term = t.state.Applied()
	for i := t.raft.now().CommitIndex(); i > index; i-- {
		var entry raft.Log
		err := t.logs.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) { // compacted, so applied meanwhile, and more than it
			index, term = t.state.Applied()
			return index, term, nil
		}
		if err != nil {
			return 0, 0, refusal.Unavailable("node %s cannot read its log: %v", t.id, err)
		}
		if entry.Type == raft.LogCommand {
			return i, entry.Term, nil
		}
	}
	return index, term, nil
}

func voters(c raft.Configuration) []string {
	var ids []string
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}
