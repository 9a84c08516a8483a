package ledger

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// roundTimeout limits one read index round.
	roundTimeout = time.Second
	// A distant node starts up to roundsPerTrip rounds in one round trip, at least minRoundGap apart, and has at most
	// maxOverlap of them in flight.
	roundsPerTrip = 16
	minRoundGap   = 5 * time.Millisecond
	maxOverlap    = 2 * roundsPerTrip
	// From position sharedTimerFrom in a batch, reads wait on one shared timer of sharedTimerDelay. Only after that do
	// they watch their own context and deadline, so they may end late by that delay.
	sharedTimerFrom  = 4
	sharedTimerDelay = 20 * time.Millisecond
	// A round costs as much CPU time as several reads. From minConcurrent concurrent reads on, the next batch therefore
	// waits until it has most of them, or fullBatch. It waits at most growthRounds times as long as the last round took,
	// and at most maxGrowthDelay.
	minConcurrent  = 8
	fullBatch      = 32
	growthRounds   = 4
	maxGrowthDelay = 5 * time.Millisecond
)

// ReadIndex is the leader's response to a read: its term, the last committed index that any node may have served, and the
// voters of its latest configuration.
type ReadIndex struct {
	Term   uint64
	Index  uint64
	Voters []string
	// IndexTerm is the term of the entry at Index.
	IndexTerm uint64
}

// reader obtains read indexes for linearizable reads by sampling the terms of a quorum. It does not use Raft's
// VerifyLeader, which also counts responses to heartbeats that were sent before the read began.
//
// A batch of reads closes at t0. Only then does the reader ask the leader for its term T, read index R and voters V, and
// a majority of V for their terms. If no term exceeds T, no later election had been won by t0, because the winner's
// majority would have persisted its term first. Every write acknowledged before t0 therefore has a term ≤ T and is
// covered by R.
//
// Terms never decrease, so any sample after t0 limits the voter's term at t0, whether it precedes or follows the leader's
// response. The reader therefore queries the voters of the previous round while it waits for the leader, but counts only
// members of V. The proof involves no other batch, so rounds may overlap and finish in any order.
//
//	reads ─► pending ─close at t0─┬► leader (T,R,V) ─┬► a majority of V ≤ T ─► wait for R ─► View
//	            ▲                 └► voters' terms ──┘
//	            └ reads that arrive after t0 form the next batch
type reader struct {
	*Config
	wake chan struct{}
	// preferred is the voter that responded last. It is queried first.
	preferred atomic.Pointer[string]
	// lastVoters are the voters in the leader's last response.
	lastVoters atomic.Pointer[[]string]
	times      roundTimes
	// failing is true if the last round failed.
	failing atomic.Bool

	// mu guards pending.
	mu      sync.Mutex
	pending *readBatch
}

// readBatch is a set of reads that share one round. finish writes the result before it closes done.
type readBatch struct {
	reads  int
	done   chan struct{}
	closed time.Time
	index  uint64
	err    error
	// wakeup is closed after done, or earlier by sharedTimer. The read at position sharedTimerFrom creates both.
	wakeup      chan struct{}
	sharedTimer *time.Timer
	// grown is closed by the read at position wanted. Both are set only if run waits for the batch to grow.
	grown  chan struct{}
	wanted int
}

func newReadBatch() *readBatch { return &readBatch{done: make(chan struct{})} }

// run performs rounds while reads are waiting. Near the voters, and after a failure, it performs one at a time. On a distant
// node rounds overlap, because waiting for the previous one would cost a read up to a second round trip.
func (r *reader) run(ctx context.Context) error {
	var overlapping errgroup.Group
	overlapping.SetLimit(maxOverlap)
	for attempt := 0; ; {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.closeBatch(), 0, refusal.Unavailable("this node is shutting down"))
			return overlapping.Wait()
		}
		b := r.closeBatch()
		if r.times.isDistant() && !r.failing.Load() {
			overlapping.Go(func() error {
				r.serve(ctx, b)
				return nil
			})
			pace.Sleep(ctx, max(r.times.roundTrip()/roundsPerTrip, minRoundGap))
			continue
		}
		took, concurrent := r.serve(ctx, b)
		if b.err == nil {
			attempt = 0
			if concurrent >= minConcurrent {
				r.waitForReads(min(concurrent*9/10, fullBatch), min(growthRounds*took, maxGrowthDelay))
			}
			continue
		}
		_, tenure := r.Leaders.Now()
		Pause(ctx, tenure, attempt)
		attempt++
	}
}

// serve performs the round of a closed batch. It returns its duration, and the number of reads that were waiting at its end.
func (r *reader) serve(ctx context.Context, b *readBatch) (took time.Duration, concurrent int) {
	index, err := r.round(ctx)
	took, concurrent = time.Since(b.closed), b.reads+r.pendingReads()
	r.Metrics.ReadRound(b.reads, took, err)
	r.failing.Store(err != nil)
	if err == nil {
		r.times.record(took)
	}
	r.finish(b, index, err)
	return took, concurrent
}

func (r *reader) pendingReads() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pending.reads
}

// waitForReads waits until the pending batch has n reads, or for timeout.
func (r *reader) waitForReads(n int, timeout time.Duration) {
	r.mu.Lock()
	b := r.pending
	enough := b.reads >= n
	if !enough {
		b.wanted, b.grown = n, make(chan struct{})
	}
	r.mu.Unlock()
	if enough {
		return
	}
	select {
	case <-b.grown:
	case <-time.After(timeout):
	}
}

// closeBatch closes the pending batch and returns it. Terms may be sampled for it only from this moment.
func (r *reader) closeBatch() *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.pending
	r.pending = newReadBatch()
	b.closed = time.Now()
	return b
}

func (r *reader) finish(b *readBatch, index uint64, err error) {
	b.index, b.err = index, err
	close(b.done)
	if b.sharedTimer != nil && b.sharedTimer.Stop() {
		close(b.wakeup)
	}
}

// join adds a read to the pending batch, and reports whether the read uses the shared timer.
func (r *reader) join() (b *readBatch, shared bool) {
	r.mu.Lock()
	b = r.pending
	b.reads++
	position := b.reads
	if position == b.wanted {
		close(b.grown)
	}
	if position == sharedTimerFrom {
		wakeup := make(chan struct{})
		b.wakeup, b.sharedTimer = wakeup, time.AfterFunc(sharedTimerDelay, func() { close(wakeup) })
	}
	r.mu.Unlock()
	if position == 1 {
		pace.Signal(r.wake)
	}
	return b, position >= sharedTimerFrom
}

// index returns the read index of a batch that closed after the call began, and the time when it closed. It retries until
// ctx ends or the deadline until passes. The error is KIND_UNAVAILABLE.
func (r *reader) index(ctx context.Context, until time.Time) (uint64, time.Time, error) {
	b, shared := r.join()
	if shared {
		<-b.wakeup
		select {
		case <-b.done:
			if b.err == nil {
				return b.index, b.closed, nil
			}
		default:
		}
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for last := error(nil); ; b, _ = r.join() {
		select {
		case <-b.done:
		case <-ctx.Done():
			if last == nil {
				last = context.Cause(ctx)
			}
			return 0, time.Time{}, refusal.Unavailable("timed out waiting for a read index: %v", last)
		}
		if b.err == nil {
			return b.index, b.closed, nil
		}
		last = b.err
	}
}

// round gets the read index from the leader and confirms the leader's term with a majority of the voters.
func (r *reader) round(ctx context.Context) (uint64, error) {
	leader, tenure := r.Leaders.Now()
	if leader == "" {
		return 0, refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress")
	}
	terms := &termSampler{reader: r, leader: leader, samples: make(chan termSample)}
	defer terms.calls.Wait()
	ctx, cancel := withTenure(ctx, tenure, roundTimeout)
	defer cancel()
	if voters := r.lastVoters.Load(); voters != nil && leader != r.NodeID {
		terms.begin(ctx, *voters)
	}
	at, err := r.fetchReadIndex(ctx, leader)
	if err != nil {
		return 0, err
	}
	r.lastVoters.Store(&at.Voters)
	if err := terms.confirm(ctx, at); err != nil {
		return 0, err
	}
	return at.Index, nil
}

func (r *reader) fetchReadIndex(ctx context.Context, leader string) (ReadIndex, error) {
	if leader == r.NodeID {
		return r.OwnIndex()
	}
	peer, err := r.Peer(leader)
	if err != nil {
		return ReadIndex{}, err
	}
	a, err := peer.ReadIndex(ctx, &clusterv1.ReadIndexRequest{}, transport.Frequent())
	if err != nil {
		return ReadIndex{}, fmt.Errorf("ask leader %s for a read index: %w", leader, refusal.FromStatus(err))
	}
	at := ReadIndex{Term: a.GetTerm(), Index: a.GetIndex(), Voters: a.GetVoters(), IndexTerm: a.GetIndexTerm()}
	r.Learn(ctx, transport.Commit{Leader: leader, Term: at.Term, Index: at.Index, EntryTerm: at.IndexTerm})
	return at, nil
}
