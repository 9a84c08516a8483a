package pulse

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// idleAppendDelay is the average time for which delayIdleAppend blocks. With Raft's own pause, the longest delay is below gRPC's
// keepalive interval, whose pings would cost as much as the appends.
const idleAppendDelay = 5 * time.Second

// Log is the part of the Raft log that a leader watches for new entries.
type Log interface {
	// Holds reports whether the log contains an entry at index.
	Holds(index uint64) bool
	// Grown returns a channel that is closed when more entries are stored.
	Grown() <-chan struct{}
}

// delayIdleAppend delays the response to a successful append, if the peer is a non-voter that has all entries and knows that they
// are committed. Raft would otherwise repeat the append after each CommitTimeout, and wake the leader for each peer separately. The
// delay ends early when the log grows, or when a heartbeat fails, because a restarted peer needs the commit index again.
func (h *heartbeater) delayIdleAppend(sent *raft.AppendEntriesRequest, done <-chan struct{}) {
	log := h.pulse.cfg.Log
	if log == nil || !h.nonvoter.Load() || sent.LeaderCommitIndex != sent.PrevLogEntry {
		return
	}
	grown := log.Grown()
	if log.Holds(sent.PrevLogEntry+1) || !log.Holds(sent.PrevLogEntry) { // the next entry may be compacted already
		return
	}
	limit := time.NewTimer(pace.Next(idleAppendDelay))
	defer limit.Stop()
	select {
	case <-grown:
	case <-h.failed:
	case <-limit.C:
	case <-done:
	}
}
