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
	// tellAfter is how long a commit waits for the next one, whose append carries it to the followers anyhow. Those who ask the
	// leader anything hear of it at once (learn).
	tellAfter = 25 * time.Millisecond
	// commitTimeout is how long Raft lets a follower be without an append, and up to twice that. It is also the pause after one
	// that failed for good, before the next is tried.
	commitTimeout = time.Second
)

// teller tells followers of commits, where no append does soon.
type teller struct {
	id   string
	cfg  *Config
	log  *slog.Logger
	raft *handle
	logs *raftlog.Store
	// host is nil without a listener.
	host *transport.Host
	// applying has a token after Raft has handed the state something to apply.
	applying <-chan struct{}
}

// run makes followers apply what is committed, whoever waits for it there. Raft tells them with the append after the
// one that carried the entry; when nobody writes, that is an empty one, which comes after CommitTimeout. Were that
// short, an idle leader would send hundreds a second, for ever. So the leader says it once, when writes pause:
//
//	entry acknowledged, or committed ─ none for tellAfter ─► who has the entry, and was not told? ─► one append of nothing to each
//
// Whoever cannot be reached then hears it from Raft's own next append.
func (t *teller) run(ctx context.Context) error {
	if t.host == nil {
		return nil
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.host.Raft().Acknowledged():
		case <-t.applying: // the leader's own loop may have been late
		}
		if _, leads := t.raft.leads(); !leads {
			continue
		}
		for last, now := uint64(0), t.raft.now().CommitIndex(); last != now; last, now = now, t.raft.now().CommitIndex() {
			if !pace.Sleep(ctx, t.cfg.tellAfter) {
				return nil
			}
		}
		t.tell()
	}
}

// tell tells all that do not know of the last commit.
func (t *teller) tell() {
	index := t.raft.now().CommitIndex()
	term, leads := t.raft.leads()
	if !leads {
		return
	}
	uninformed := t.host.Raft().Uninformed(term, index)
	if len(uninformed) == 0 {
		return
	}
	var entry raft.Log
	if t.logs.GetLog(index, &entry) != nil {
		return // compacted since: there are later ones
	}
	var telling sync.WaitGroup
	defer telling.Wait()
	for _, id := range uninformed {
		telling.Go(func() {
			err := t.host.Raft().Tell(id, transport.Commit{Leader: t.id, Term: term, Index: index, EntryTerm: entry.Term})
			if err != nil {
				t.log.Debug("failed to notify a follower of a commit; the next append notifies it", "error", err)
			}
		})
	}
}
