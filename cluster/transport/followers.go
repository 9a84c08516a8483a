package transport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// Follower is how far a node is, by what it has acknowledged to this one as the leader of a term.
type Follower struct {
	// Log is the last entry that it has, Commit the last that it knows to be committed.
	Log, Commit uint64
}

// followers are those of one term; the appends of a later one begin anew. Safe for concurrent use.
type followers struct {
	// heard has a token after an entry was acknowledged.
	heard chan struct{}

	mu   sync.Mutex // guards what follows
	term uint64
	all  map[raft.ServerID]Follower
	// beats are when heartbeats were sent that were answered.
	beats map[raft.ServerID]time.Time
}

func newFollowers() *followers {
	return &followers{heard: make(chan struct{}, 1), all: map[raft.ServerID]Follower{}, beats: map[raft.ServerID]time.Time{}}
}

// turn begins a term, or answers false for one that is over. Call it with mu held.
func (f *followers) turn(term uint64) bool {
	if term > f.term {
		f.term = term
		clear(f.all)
		clear(f.beats)
	}
	return term == f.term
}

// beat notes a heartbeat of a term that was answered.
func (f *followers) beat(id raft.ServerID, term uint64, sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.turn(term) {
		f.beats[id] = sent
	}
}

// note keeps what an acknowledged append says of the one that acknowledged it.
func (f *followers) note(id raft.ServerID, r *raft.AppendEntriesRequest) {
	has := r.PrevLogEntry
	if n := len(r.Entries); n > 0 {
		has = r.Entries[n-1].Index
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.turn(r.Term) {
		return
	}
	at := f.all[id]
	f.all[id] = Follower{Log: max(at.Log, has), Commit: max(at.Commit, min(r.LeaderCommitIndex, has))}
	if has > at.Log {
		select {
		case f.heard <- struct{}{}:
		default: // one is waiting already
		}
	}
}

// Acknowledged delivers after followers have acknowledged entries, once for many. It is for one receiver.
func (r *Raft) Acknowledged() <-chan struct{} { return r.followers.heard }

// Heard answers when the last heartbeat was sent that a node has answered to this one as the leader of term; zero: none.
func (r *Raft) Heard(term uint64, id string) time.Time {
	f := r.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return time.Time{}
	}
	return f.beats[raft.ServerID(id)]
}

// Uninformed lists the nodes that have the entry at index, and do not know that it is committed, as far as they have
// told this one as the leader of term.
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

// beat sends a heartbeat.
func (i *Instance) beat(ctx context.Context, c raftv1.RaftServiceClient, id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	err := appendUnary(ctx, c, args, resp)
	if err == nil && resp.Success {
		i.raft.followers.beat(id, args.Term, sent)
	}
	return err
}

// Tell tells a follower of a commit, in the words of Learn. It makes one attempt, no longer than a heartbeat's.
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
		r.followers.note(raft.ServerID(id), args)
	}
	return nil
}
