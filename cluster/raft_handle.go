package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// raftHandle provides access to the current Raft instance, which a snapshot install replaces. Raft never completes
// futures that are queued when it shuts down. Proposals therefore go through apply, and an install waits for them first.
type raftHandle struct {
	running atomic.Pointer[raft.Raft]
	// reloading serializes the read-modify-write of Raft's reloadable configuration.
	reloading sync.Mutex
	// inFlight has one unit acquired for each pending future. An install acquires all units.
	inFlight *semaphore.Weighted
	// replaced is signaled after running has changed.
	replaced chan struct{}
}

const allUnits = 1 << 30

func newRaftHandle() *raftHandle {
	return &raftHandle{inFlight: semaphore.NewWeighted(allUnits), replaced: make(chan struct{}, 1)}
}

func (h *raftHandle) set(r *raft.Raft) {
	h.running.Store(r)
	pace.Signal(h.replaced)
}

// apply calls Apply on the current Raft instance. The caller must call Error on the future, because Raft cannot be
// replaced before that. During a replacement, apply blocks, possibly for seconds.
func (h *raftHandle) apply(entry []byte, timeout time.Duration) raft.ApplyFuture {
	_ = h.inFlight.Acquire(context.Background(), 1) // fails only if the context ends
	release := func() { h.inFlight.Release(1) }
	r := h.current()
	if r.State() == raft.Shutdown { // an install failed, and Raft might accept the entry but never complete the future
		return &trackedFuture{ApplyFuture: shutdownFuture{}, release: release}
	}
	return &trackedFuture{ApplyFuture: r.Apply(entry, timeout), release: release}
}

// reload changes the reloadable configuration of a running Raft instance.
func (h *raftHandle) reload(r *raft.Raft, change func(*raft.ReloadableConfig)) error {
	h.reloading.Lock()
	defer h.reloading.Unlock()
	c := r.ReloadableConfig()
	change(&c)
	return r.ReloadConfig(c)
}

// shutdownFuture is the result of a proposal to a Raft instance that has shut down.
type shutdownFuture struct{}

func (shutdownFuture) Error() error  { return raft.ErrRaftShutdown }
func (shutdownFuture) Index() uint64 { return 0 }
func (shutdownFuture) Response() any { return nil }

// trackedFuture releases its unit of raftHandle.inFlight when it completes.
type trackedFuture struct {
	raft.ApplyFuture
	once    sync.Once
	release func()
}

func (f *trackedFuture) Error() error {
	err := f.ApplyFuture.Error()
	f.once.Do(f.release)
	return err
}

// acquireExclusive waits for all pending futures, and blocks new proposals until release is called.
func (h *raftHandle) acquireExclusive(ctx context.Context) (release func(), err error) {
	if err := h.inFlight.Acquire(ctx, allUnits); err != nil {
		return nil, err
	}
	return func() { h.inFlight.Release(allUnits) }, nil
}

// current returns the current Raft instance. Callers must not retain it.
func (h *raftHandle) current() *raft.Raft { return h.running.Load() }

// configuration returns Raft's latest configuration, which may be uncommitted.
func (h *raftHandle) configuration() raft.Configuration {
	return h.current().GetConfiguration().Configuration()
}

// isLeader returns the current term and whether this node is its leader.
func (h *raftHandle) isLeader() (uint64, bool) {
	r := h.current()
	term := r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term
}

// isMember reports whether the node is in Raft's latest configuration.
func (h *raftHandle) isMember(id string) bool {
	for _, s := range h.configuration().Servers {
		if string(s.ID) == id {
			return true
		}
	}
	return false
}

// leaderPollInterval is how often the leader is polled, as a safeguard in addition to Raft's observations.
const leaderPollInterval = time.Second

// leaderState is Raft's view of the leadership at one moment.
type leaderState struct {
	raft     *raft.Raft
	leader   raft.ServerID
	term     uint64
	isLeader bool
}

func (h *raftHandle) leaderState() leaderState {
	t := leaderState{raft: h.current()}
	t.term, t.isLeader = h.isLeader()
	_, t.leader = t.raft.LeaderWithID()
	return t
}

// watch keeps leaders current and signals every leadership change. An observation is dropped only if another is pending.
func (h *raftHandle) watch(ctx context.Context, leaders *ledger.Leaders, changes *notifier) error {
	observations := make(chan raft.Observation, 1)
	observer := raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	var before leaderState
	defer func() { before.raft.DeregisterObserver(observer) }()
	poll := time.NewTimer(pace.Next(leaderPollInterval))
	defer poll.Stop()
	for {
		if r := h.current(); r != before.raft { // the first instance, or a new one after an install
			if before.raft != nil {
				before.raft.DeregisterObserver(observer)
			}
			r.RegisterObserver(observer)
			before.raft = r
		}
		if now := h.leaderState(); now != before {
			leaders.Set(string(now.leader))
			changes.notify()
			before = leaderState{before.raft, now.leader, now.term, now.isLeader}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-observations:
		case <-h.replaced:
		case <-poll.C:
			poll.Reset(pace.Next(leaderPollInterval))
		}
	}
}
