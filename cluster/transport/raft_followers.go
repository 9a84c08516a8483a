package transport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// Follower is a follower's replication progress, as acknowledged to this node during one term as leader.
type Follower struct {
	// Log is the index of the last entry that the follower has acknowledged (matchIndex in the Raft paper). Commit is the
	// commit index that it knows.
	Log, Commit uint64
}

// followers tracks replication progress for one term. A later term resets it. It is safe for concurrent use.
type followers struct {
	// acked is signaled when a follower acknowledges an entry.
	acked chan struct{}

	mu   sync.Mutex // guards the fields below
	term uint64
	all  map[raft.ServerID]Follower
	// heartbeats holds the send time of each follower's latest acknowledged heartbeat.
	heartbeats map[raft.ServerID]time.Time
	// ends holds the followers that may get an early append, and early the requests that Raft has not asked for yet.
	ends  map[raft.ServerID]logEnd
	early map[raft.ServerID]*earlyAppend
	// stored is the result of TakeStored. It outlasts the term.
	stored map[string]uint64
}

func newFollowers() *followers {
	return &followers{acked: make(chan struct{}, 1), all: map[raft.ServerID]Follower{}, heartbeats: map[raft.ServerID]time.Time{},
		ends: map[raft.ServerID]logEnd{}, early: map[raft.ServerID]*earlyAppend{}, stored: map[string]uint64{}}
}

// advanceTerm resets f if term is newer, and reports whether term is current. The caller must hold mu.
func (f *followers) advanceTerm(term uint64) bool {
	if term > f.term {
		f.term = term
		clear(f.all)
		clear(f.heartbeats)
		clear(f.ends)
		clear(f.early)
	}
	return term == f.term
}

// recordHeartbeat records an acknowledged heartbeat.
func (f *followers) recordHeartbeat(id raft.ServerID, term uint64, sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.advanceTerm(term) {
		f.heartbeats[id] = sent
	}
}

// recordAppend updates a follower's progress after a successful AppendEntries.
func (f *followers) recordAppend(id raft.ServerID, r *raft.AppendEntriesRequest) {
	matchIndex := r.PrevLogEntry
	if n := len(r.Entries); n > 0 {
		matchIndex = r.Entries[n-1].Index
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.advanceTerm(r.Term) {
		return
	}
	if len(r.Entries) > 0 {
		f.recordEnd(id, r.Entries)
	}
	at := f.all[id]
	f.all[id] = Follower{Log: max(at.Log, matchIndex), Commit: max(at.Commit, min(r.LeaderCommitIndex, matchIndex))}
	f.stored[string(id)] = max(f.stored[string(id)], f.all[id].Commit)
	if matchIndex > at.Log {
		pace.Signal(f.acked)
	}
}

// recordLeader records the commit index that a leader has sent. Its entries prove nothing, because it sends them before it stores them.
func (f *followers) recordLeader(r *raft.AppendEntriesRequest) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stored[string(r.ID)] = max(f.stored[string(r.ID)], r.LeaderCommitIndex)
}

// TakeStored returns, by node ID, the committed index that appends since the last call have shown to be in that node's log.
func (r *Raft) TakeStored() map[string]uint64 {
	f := r.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	stored := f.stored
	f.stored = map[string]uint64{}
	return stored
}

// Acknowledged returns a channel that is signaled when followers acknowledge entries. Signals are coalesced, and there
// must be only one receiver.
func (r *Raft) Acknowledged() <-chan struct{} { return r.followers.acked }

// Heard returns the send time of the latest heartbeat that a node acknowledged to this node as leader of term, or the
// zero time if there is none.
func (r *Raft) Heard(term uint64, id string) time.Time {
	f := r.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return time.Time{}
	}
	return f.heartbeats[raft.ServerID(id)]
}

// Uninformed returns the followers that have the entry at index but do not know that it is committed, according to their
// responses to this node as leader of term.
func (r *Raft) Uninformed(term, index uint64) []string {
	f := r.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	var ids []string
	for id, at := range f.all {
		if f.term == term && at.Log >= index && at.Commit < index {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// sendHeartbeat sends a heartbeat and records its acknowledgement.
func (i *Instance) sendHeartbeat(
	ctx context.Context,
	c raftv1.RaftServiceClient,
	id raft.ServerID,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	sent := time.Now()
	err := appendUnary(ctx, c, args, resp)
	if err == nil && resp.Success {
		i.raft.followers.recordHeartbeat(id, args.Term, sent)
	}
	return err
}

// Tell notifies a follower of a commit, using the empty AppendEntries request described at Learn. It makes one attempt,
// limited by HeartbeatTimeout.
func (r *Raft) Tell(id string, c Commit) error {
	i := r.current.Load()
	if i == nil {
		return fmt.Errorf("notify node %s of a commit: Raft is not running on this node", id)
	}
	self, resp := []byte(c.Leader), raft.AppendEntriesResponse{}
	args := &raft.AppendEntriesRequest{
		RPCHeader:    raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		Term:         c.Term,
		PrevLogEntry: c.Index, PrevLogTerm: c.EntryTerm, LeaderCommitIndex: c.Index,
	}
	err := i.call(raft.ServerID(id), Control, r.host.cfg.HeartbeatTimeout, func(ctx context.Context, cc raftv1.RaftServiceClient) error {
		return appendUnary(ctx, cc, args, &resp)
	})
	if err != nil {
		return fmt.Errorf("notify node %s of a commit: %w", id, err)
	}
	if resp.Success {
		r.followers.recordAppend(raft.ServerID(id), args)
	}
	return nil
}
