package cluster

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leaderTerm tracks the term that this node leads, and provides the leader's timestamps and read index. They are
// available only after the term is opened and until leadership is lost. It is safe for concurrent use.
type leaderTerm struct {
	id    string
	cfg   *Config
	raft  *raftHandle
	state *meta.State
	logs  *raftlog.Store
	space *disk.Space
	// checkNotDiverged returns an error while this node's state is known to have diverged (META-9).
	checkNotDiverged func() error
	opened           atomic.Pointer[openedTerm]
}

// openedTerm is a term whose OpenTerm command is applied. It is immutable.
type openedTerm struct {
	term uint64
	// index is the index of OpenTerm. While this node leads, all later entries belong to this term.
	index uint64
	// base is the cluster time at since. The leader adds the monotonic time that has elapsed (META-1).
	base  int64
	since time.Time
}

// stamp returns the timestamps for a new entry. It fails unless this node leads an opened term.
func (t *leaderTerm) stamp() (clusterTime, wallTime int64, err error) {
	if err := t.checkNotDiverged(); err != nil {
		return 0, 0, err // this node's results would differ from the other nodes'
	}
	o := t.opened.Load()
	if term, isLeader := t.raft.isLeader(); o == nil || !isLeader || term != o.term {
		return 0, 0, refusal.Unavailable("node %s is not the leader, or was only just elected", t.id)
	}
	return o.base + int64(time.Since(o.since)), t.cfg.Now().UnixNano(), nil
}

// checkSpace rejects an encoded command while disk space is low. Until the disk is full, it accepts the commands that replace a node.
func (t *leaderTerm) checkSpace(command []byte) error {
	err := t.space.Low()
	if err == nil || (t.space.OnlyLow() && changesMembership(command)) {
		return nil
	}
	return refusal.Unavailable("node %s is the leader but does not accept writes: %v", t.id, err)
}

func changesMembership(command []byte) bool {
	var c metav1.Command
	if proto.Unmarshal(command, &c) != nil {
		return false
	}
	switch c.GetKind().(type) {
	case *metav1.Command_PutNode, *metav1.Command_RemoveNode, *metav1.Command_RegisterOrigin,
		*metav1.Command_CreateJoinToken, *metav1.Command_RedeemJoinToken, *metav1.Command_RevokeJoinToken:
		return true
	}
	return false
}

// entryTerm returns the term of an applied entry if it belongs to the term that this node now leads, and 0 otherwise.
// Call it only after the entry is applied. Otherwise it could return a term that this node has since lost, and a follower
// with an uncommitted entry of that term at the index would treat it as committed (see commitLearner).
func (t *leaderTerm) entryTerm(index uint64) uint64 {
	o := t.opened.Load()
	if term, isLeader := t.raft.isLeader(); o == nil || !isLeader || term != o.term || index < o.index {
		return 0
	}
	return o.term
}

// readIndex returns the leader's read index and voters. It checks the term before and after reading them, so that all
// values belong to one opened term.
func (t *leaderTerm) readIndex() (ledger.ReadIndex, error) {
	before, isLeader := t.raft.isLeader()
	o := t.opened.Load()
	if !isLeader || o == nil || o.term != before {
		return ledger.ReadIndex{}, refusal.Unavailable("node %s is not the leader, or was only just elected", t.id)
	}
	index, indexTerm, err := t.lastCommitted()
	if err != nil {
		return ledger.ReadIndex{}, err
	}
	at := ledger.ReadIndex{Term: before, Index: index, IndexTerm: indexTerm, Voters: voters(t.raft.configuration())}
	if after, isLeader := t.raft.isLeader(); !isLeader || after != before {
		return ledger.ReadIndex{}, refusal.Unavailable("node %s lost leadership while it handled the request", t.id)
	}
	return at, nil
}

// lastCommitted returns the index and term of the last committed command, or of the last applied entry if that is later.
// A follower may apply a command and serve it before the leader does, so the read index must include it. Entries that
// never reach the state machine are skipped, because a reader would wait for them in vain.
func (t *leaderTerm) lastCommitted() (index, term uint64, err error) {
	index, term = t.state.Applied()
	for i := t.raft.current().CommitIndex(); i > index; i-- {
		var entry raft.Log
		err := t.logs.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) { // compacted, so the state has passed this index meanwhile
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
