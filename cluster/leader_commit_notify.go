package cluster

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/transport"
)

const (
	// notifyDelay is how long the leader waits for another write, whose append would carry the commit index anyway. A
	// follower that sent a request to the leader learns the commit index from the response (see commitLearner).
	notifyDelay = 25 * time.Millisecond
	// commitTimeout is Raft's CommitTimeout: an idle leader sends an append after one to two times this duration. It is
	// also the delay before a failed append is retried.
	commitTimeout = time.Second
)

// commitNotifier sends the commit index to followers when writes pause.
type commitNotifier struct {
	id   string
	cfg  *Config
	log  *slog.Logger
	raft *raftHandle
	logs *raftlog.Store
	// host is nil without a listener.
	host *transport.Host
	// applying is signaled after Raft has passed entries to the state machine.
	applying <-chan struct{}
}

// run ensures that followers apply committed entries promptly. Raft sends the commit index with the next append, which on
// an idle cluster comes only after CommitTimeout. A short timeout would make an idle leader send hundreds of appends a
// second. Instead, the leader sends one notification when writes pause:
//
//	entry acknowledged or committed ─ no further commit for notifyDelay ─► one empty append to each uninformed follower
//
// A follower that is unreachable then learns the commit index from Raft's next append.
func (n *commitNotifier) run(ctx context.Context) error {
	if n.host == nil {
		return nil
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.host.Raft().Acknowledged():
		case <-n.applying: // the leader's own commit may come after the acknowledgement
		}
		if _, isLeader := n.raft.isLeader(); !isLeader {
			continue
		}
		for last, now := uint64(0), n.raft.current().CommitIndex(); last != now; last, now = now, n.raft.current().CommitIndex() {
			if !pace.Sleep(ctx, n.cfg.notifyDelay) {
				return nil
			}
		}
		n.notify()
	}
}

// notify sends the commit index to the followers that have the entry but do not know that it is committed.
func (n *commitNotifier) notify() {
	index := n.raft.current().CommitIndex()
	term, isLeader := n.raft.isLeader()
	if !isLeader {
		return
	}
	uninformed := n.host.Raft().Uninformed(term, index)
	if len(uninformed) == 0 {
		return
	}
	var entry raft.Log
	if n.logs.GetLog(index, &entry) != nil {
		return // already compacted, so later commits exist
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, id := range uninformed {
		wg.Go(func() {
			err := n.host.Raft().Tell(id, transport.Commit{Leader: n.id, Term: term, Index: index, EntryTerm: entry.Term})
			if err != nil {
				n.log.Debug("failed to notify a follower of a commit; the next append notifies it", "error", err)
			}
		})
	}
}
