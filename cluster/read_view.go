package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// reading shows this node's state to readers, once it contains what was acknowledged before.
type reading struct {
	cfg     *Config
	state   *meta.State
	applied func() uint64
	// index proves a read fresh: it is Ledger.Index.
	index func(ctx context.Context, until time.Time) (uint64, time.Time, error)
	fresh *freshness
	// trusted refuses while this node's state is known to be wrong (META-9).
	trusted func() error
	// alone says that a read has fallen back since the last proof.
	alone atomic.Bool
}

const (
	// fallbackAfter is how long a read that may fall back waits for a read index.
	fallbackAfter = 250 * time.Millisecond
	// freshEvery is how often a node looks at the age of its proof. An idle one renews it at every second look.
	freshEvery = time.Second
	// readyAge is how old the last proof may be for the node to be ready.
	readyAge = 5 * time.Second
)

// freshness is when this node's state was last proven to contain everything
// acknowledged before; it only rises. Safe for concurrent use.
type freshness struct {
	start time.Time
	nanos atomic.Int64
}

// prove notes that the state has reached the read index of a batch closed at t.
func (f *freshness) prove(t time.Time) {
	next := int64(t.Sub(f.start)) | 1
	for {
		old := f.nanos.Load()
		if old >= next || f.nanos.CompareAndSwap(old, next) {
			return
		}
	}
}

// age answers how long ago that was; false: never since the start, before which a power cut may have taken the state
// back.
func (f *freshness) age() (time.Duration, bool) {
	n := f.nanos.Load()
	return time.Since(f.start) - time.Duration(n), n != 0
}

// view is Node.View.
func (r *reading) view(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if err := r.trusted(); err != nil {
		return err
	}
	allowed := r.cfg.ReadsStale
	if read.Content {
		allowed = max(allowed, r.cfg.ReadsOffline)
	}
	if read.Local || read.Recent && r.mayFallBack(3*freshEvery, read.MinIndex) {
		return r.show(fn, false)
	}
	// Only a node that has something to fall back to gives up early; one that has
	// just started waits for the leader as any other read does. So does one with rules of access, until that was in
	// vain once: a node that is only slow must not let a revoked secret in.
	patience := r.cfg.Hold
	if r.mayFallBack(allowed, read.MinIndex) && (r.alone.Load() || !r.state.HasRules()) {
		patience = fallbackAfter
	}
	err := r.catchUp(ctx, patience, read.MinIndex)
	stale := false
	if err != nil {
		if !refusal.IsUnavailable(err) || ctx.Err() != nil || !r.mayFallBack(allowed, read.MinIndex) {
			return err
		}
		stale = true
		r.alone.Store(true)
	}
	return r.show(fn, stale)
}

func (r *reading) show(fn func(*meta.View) error, stale bool) error {
	view := r.state.View()
	defer view.Close()
	if err := r.trusted(); err != nil { // found out meanwhile
		return err
	}
	if stale {
		view.MarkStale()
	}
	return fn(view)
}

// mayFallBack says whether the state as it is may be served: proven fresh since
// the start, no longer ago than allowed, and not older than what the reader has seen.
func (r *reading) mayFallBack(allowed time.Duration, minIndex uint64) bool {
	age, ever := r.fresh.age()
	return allowed > 0 && ever && age <= allowed && r.applied() >= minIndex
}

// catchUp waits until the state contains what was acknowledged before the call.
func (r *reading) catchUp(ctx context.Context, patience time.Duration, minIndex uint64) error {
	until := time.Now().Add(patience)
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
	r.fresh.prove(closed)
	if r.alone.Load() { // a store by each read would pass the word from core to core
		r.alone.Store(false)
	}
	return nil
}

// keepFresh proves the state fresh on an idle node too: readiness and the
// fallbacks are measured from the last proof.
func (r *reading) keepFresh(ctx context.Context) error {
	return every(ctx, r.cfg.brisk(freshEvery), func(ctx context.Context) error {
		if age, ever := r.fresh.age(); !ever || age > r.cfg.brisk(freshEvery)*3/2 {
			_ = r.catchUp(ctx, freshEvery, 0) // Ready and Status tell how old the last proof is
		}
		return nil
	})
}

// learner tells this node's Raft of commits, before the leader's next append does.
type learner struct {
	applied func() uint64
	logs    *raftlog.Store
	// host is nil without a listener.
	host    *transport.Host
	lessons chan transport.Commit
}

// learnFor bounds the wait for an entry that is known to be committed: a node that does not get it is out of reach, or far behind.
const learnFor = time.Second

// lessonsMost is how many commits may wait to be learned.
const lessonsMost = 16

// learn brings forward what the leader's next append would say. Raft tells a follower of a commit only with the append after
// the one that carried the entry, but the leader's answer to a forwarded command or to a read index says it already. The caller
// waits for its own state; so nobody waits here.
func (l *learner) learn(_ context.Context, c transport.Commit) {
	if l.host == nil || c.Term == 0 || l.applied() >= c.Index {
		return
	}
	select {
	case l.lessons <- c:
	default: // there are others under way; whoever is missed is told by the leader (teller)
	}
}

// run tells this node's Raft what learn was told, each as soon as the entry is here.
func (l *learner) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-l.lessons:
			l.once(ctx, c)
		}
	}
}

func (l *learner) once(ctx context.Context, c transport.Commit) {
	ctx, cancel := context.WithTimeout(ctx, learnFor)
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
