package cluster

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// stateReader serves reads from the local state, once it contains all previously acknowledged writes.
type stateReader struct {
	cfg     *Config
	state   *meta.State
	applied func() uint64
	// index returns a read index. It is Ledger.Index.
	index func(ctx context.Context, until time.Time) (uint64, time.Time, error)
	// roundTime is Ledger.RoundTime.
	roundTime func() time.Duration
	fresh     *freshness
	// checkNotDiverged returns an error while this node's state is known to have diverged (META-9).
	checkNotDiverged func() error
	// fellBack is true if a read has fallen back to stale state since the state was last confirmed fresh.
	fellBack atomic.Bool
	// probeFailed is true if keepFresh has waited for Config.Hold in vain since the state was last confirmed fresh.
	probeFailed atomic.Bool
	// restored is when an earlier process confirmed the state, or zero. It is set before the node runs.
	restored time.Time
}

const (
	// A read that may fall back waits for fallbackAfter plus the time of fallbackRounds rounds. A healthy node may need one
	// round trip each for the previous round, for its own, and for the entries.
	fallbackAfter  = 250 * time.Millisecond
	fallbackRounds = 3
	// maxRecentAge is the maximum age of the last confirmation for meta.Read.Recent.
	maxRecentAge = 3 * time.Second
	// freshnessInterval is how often the age of the last confirmation is checked. An idle node renews it at every second
	// check.
	freshnessInterval = time.Second
	// probePause is the pause between the attempts of a node that cannot confirm its state.
	probePause = 50 * time.Millisecond
	// maxReadyAge is the maximum age of the last confirmation on a ready node.
	maxReadyAge = 5 * time.Second
)

// freshness records when the local state was last confirmed to contain all acknowledged writes. The time never moves
// back. It is safe for concurrent use.
type freshness struct {
	start time.Time
	nanos atomic.Int64
}

// confirm records that the state has reached a read index that was current at t.
func (f *freshness) confirm(t time.Time) {
	next := int64(t.Sub(f.start)) | 1
	for {
		old := f.nanos.Load()
		if old >= next || f.nanos.CompareAndSwap(old, next) {
			return
		}
	}
}

// age returns the time since the last confirmation. It returns false if there was none since the process started.
func (f *freshness) age() (time.Duration, bool) {
	n := f.nanos.Load()
	return time.Since(f.start) - time.Duration(n), n != 0
}

// within reports whether this process has confirmed the state within the last d.
func (f *freshness) within(d time.Duration) bool {
	age, confirmed := f.age()
	return confirmed && age <= d
}

// view implements Node.View.
func (r *stateReader) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if err := r.checkNotDiverged(); err != nil {
		return err
	}
	allowed := r.cfg.ReadsStale
	if read.Content {
		allowed = max(allowed, r.cfg.ReadsOffline)
	}
	if read.Local || (read.Recent && r.fresh.within(maxRecentAge) && r.applied() >= read.MinIndex) {
		return r.viewLocal(fn, false)
	}
	if r.isCutOff() && r.mayFallBack(allowed, read.MinIndex) {
		return r.viewLocal(fn, true)
	}
	// A read gives up early only if it can fall back to the local state. After a start, or if access rules exist, reads wait
	// for the full timeout until one of them has fallen back, because a node that is merely slow must not accept a revoked
	// credential.
	timeout := r.cfg.Hold
	if !read.ForWrite && r.mayFallBack(allowed, read.MinIndex) && (r.fellBack.Load() || (!r.state.HasRules() && r.fresh.within(allowed))) {
		timeout = fallbackAfter + fallbackRounds*r.roundTime()
	}
	err := r.catchUp(ctx, timeout, read.MinIndex)
	stale := false
	if err != nil {
		if !refusal.IsUnavailable(err) || ctx.Err() != nil || !r.mayFallBack(allowed, read.MinIndex) {
			return err
		}
		stale = true
		r.fellBack.Store(true)
	}
	return r.viewLocal(fn, stale)
}

func (r *stateReader) viewLocal(fn func(*meta.View) error, stale bool) error {
	view := r.state.View()
	defer view.Close()
	if err := r.checkNotDiverged(); err != nil { // a divergence may have been detected meanwhile
		return err
	}
	if stale {
		view.MarkStale()
	}
	return fn(view)
}

// mayFallBack reports whether the local state may be served without a read index. It must have been confirmed fresh
// within allowed, by this process or an earlier one, and must have reached minIndex.
func (r *stateReader) mayFallBack(allowed time.Duration, minIndex uint64) bool {
	return allowed > 0 && (r.fresh.within(allowed) || time.Since(r.restored) <= allowed) && r.applied() >= minIndex
}

// isCutOff reports whether this node has tried for longer than Config.Hold to confirm its state. The age of the last
// confirmation would not suffice, because it also grows while the process is paused.
func (r *stateReader) isCutOff() bool { return r.probeFailed.Load() && !r.fresh.within(r.cfg.Hold) }

// ServesPulls reports whether the node can serve pulls, possibly without a quorum. If Config.ReadsStale is set, that must
// include pulls by tag. A restarted node first tries to reach a leader.
func (n *Node) ServesPulls() bool {
	if n.gate.checkWritable() != nil || n.integrity.checkNotDiverged() != nil {
		return false
	}
	if !n.Started() && !n.reader.isCutOff() {
		return false
	}
	return n.fresh.within(maxReadyAge) || n.reader.mayFallBack(cmp.Or(n.cfg.ReadsStale, n.cfg.ReadsOffline), 0)
}

// catchUp waits until the state contains all writes that were acknowledged before the call.
func (r *stateReader) catchUp(ctx context.Context, timeout time.Duration, minIndex uint64) error {
	until := time.Now().Add(timeout)
	index, closed, err := r.index(ctx, until)
	if err != nil {
		return err
	}
	if minIndex > index {
		return meta.Refuse(preconditionKind, clusterNoun, "the request needs index %d, but the leader is at index %d", minIndex, index)
	}
	if r.applied() < index {
		ctx, cancel := context.WithDeadline(ctx, until)
		defer cancel()
		if err := r.state.Wait(ctx, index); err != nil {
			return refusal.Unavailable("this node has not reached index %d in time: %v", index, err)
		}
	}
	r.fresh.confirm(closed)
	if r.fellBack.Load() || r.probeFailed.Load() { // storing on every read would cause cache line contention
		r.probeFailed.Store(false)
		r.fellBack.Store(false)
	}
	return nil
}

// keepFresh confirms the state's freshness on an idle node. Readiness and the fallbacks depend on the last confirmation.
// After a failure it retries continuously, because the reads of a cut-off node no longer contact the leader.
func (r *stateReader) keepFresh(ctx context.Context) error {
	interval := r.cfg.scaleInterval(freshnessInterval)
	return every(ctx, interval, func(ctx context.Context) error {
		// The first failure does not count, because a pause of the process can cause it.
		if r.fresh.within(interval*3/2) || r.catchUp(ctx, freshnessInterval, 0) == nil {
			return nil
		}
		for pace.Sleep(ctx, probePause) && r.catchUp(ctx, max(r.cfg.Hold, freshnessInterval), 0) != nil {
			r.probeFailed.Store(true)
		}
		return nil
	})
}

// commitLearner advances a follower's commit index before the leader's next append does.
type commitLearner struct {
	applied func() uint64
	logs    *raftlog.Store
	// host is nil without a listener.
	host    *transport.Host
	pending chan transport.Commit
}

// learnTimeout limits the wait for a committed entry to arrive. A node that waits longer is disconnected or far behind.
const learnTimeout = time.Second

// maxPendingCommits is the capacity of the queue of commits to learn. It covers the overlapping rounds of a distant node.
const maxPendingCommits = 64

// learn queues a commit that the leader reported in its response to a forwarded command or a read index request. Raft
// would report it only with the next append. learn does not block, because the caller waits for the state itself.
func (l *commitLearner) learn(_ context.Context, c transport.Commit) {
	if l.host == nil || c.Term == 0 || l.applied() >= c.Index {
		return
	}
	select {
	case l.pending <- c:
	default: // the queue is full, and the leader's commitNotifier reports this commit
	}
}

// run passes each queued commit to Raft as soon as its entry is in the local log.
func (l *commitLearner) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-l.pending:
			l.deliver(ctx, c)
		}
	}
}

func (l *commitLearner) deliver(ctx context.Context, c transport.Commit) {
	ctx, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()
	for l.applied() < c.Index {
		next := l.logs.Grown()
		if l.logs.Holds(c.Index) {
			l.host.Raft().Learn(ctx, c)
			return
		}
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}
