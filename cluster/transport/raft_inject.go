package transport

import (
	"context"

	"github.com/hashicorp/raft"
)

// Commit identifies an entry that a leader has reported as committed.
type Commit struct {
	// Leader is the leader's node ID and Term is its term.
	Leader string
	Term   uint64
	// Index and EntryTerm identify the entry.
	Index, EntryTerm uint64
}

// Learn passes a commit that the leader reported outside of Raft's RPCs to the local Raft. It delivers the request that
// the leader would send next: an empty AppendEntries with the entry as both previous entry and commit index. That request
// was valid when the leader reported the commit, and Raft tolerates delayed, duplicated and reordered requests (Raft
// dissertation, section 3.6). A node rejects it if its log does not contain the entry or if it is in a later term.
//
// Learn waits until Raft has processed the request or ctx is canceled.
func (r *Raft) Learn(ctx context.Context, c Commit) {
	i := r.current.Load()
	if i == nil {
		return
	}
	id := []byte(c.Leader)
	// Only a leader needs the response.
	_, _ = i.deliver(ctx, &raft.AppendEntriesRequest{
		RPCHeader:    raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id},
		Term:         c.Term,
		PrevLogEntry: c.Index, PrevLogTerm: c.EntryTerm, LeaderCommitIndex: c.Index,
	})
}

// Follow makes the local Raft a follower of a leader that has contacted it in the current term. It waits until Raft has
// processed the request or ctx is canceled.
func (i *Instance) Follow(ctx context.Context, leader string, term uint64) {
	id := []byte(leader)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}
	_, _ = i.deliver(ctx, &raft.AppendEntriesRequest{RPCHeader: header, Term: term})
}

// Stand makes the local Raft start an election immediately, as in a leadership transfer, so other nodes vote even if they
// know a leader. It waits until Raft has processed the request or ctx is canceled.
func (i *Instance) Stand(ctx context.Context) {
	id := []byte(i.LocalAddr())
	_, _ = i.deliver(ctx, &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id}})
}
