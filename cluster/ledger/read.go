package ledger

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// roundTimeout limits one read index round.
	roundTimeout = time.Second
	// hedgeAfter is the delay after which another voter is queried while earlier requests are still pending.
	hedgeAfter = 25 * time.Millisecond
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
//	reads ─► pending ─close at t0─► in flight: leader (T,R,V) ─► terms of V ≤ T ─► wait for R ─► View
//	            ▲ reads that arrive meanwhile form the next batch
type reader struct {
	*Config
	wake chan struct{}
	// preferred is the voter that responded last. It is queried first.
	preferred atomic.Pointer[string]

	// mu guards pending.
	mu      sync.Mutex
	pending *readBatch
}

// readBatch is a set of reads that share one round. run writes the result before it closes done.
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

// run performs one round at a time while reads are waiting.
func (r *reader) run(ctx context.Context) error {
	for attempt := 0; ; {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.closeBatch(), 0, refusal.Unavailable("this node is shutting down"))
			return nil
		}
		b := r.closeBatch()
		index, err := r.round(ctx)
		took, concurrent := time.Since(b.closed), b.reads+r.pendingReads()
		r.Metrics.ReadRound(b.reads, took, err)
		r.finish(b, index, err)
		if err == nil {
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
		select {
		case r.wake <- struct{}{}:
		default:
		}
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
	ctx, cancel := withTenure(ctx, tenure, roundTimeout)
	defer cancel()
	at, err := r.fetchReadIndex(ctx, leader)
	if err != nil {
		return 0, err
	}
	missing, others := len(at.Voters)/2+1, make([]string, 0, len(at.Voters))
	for _, v := range at.Voters {
		switch v {
		case leader: // its response already carried its term
			missing--
		case r.NodeID:
			if term := r.Term(); term > at.Term {
				return 0, laterTermError(r.NodeID, term, at.Term)
			}
			missing--
		default:
			others = append(others, v)
		}
	}
	if err := r.sampleTerms(ctx, others, missing, at.Term); err != nil {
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
	a, err := peer.ReadIndex(ctx, &clusterv1.ReadIndexRequest{})
	if err != nil {
		return ReadIndex{}, fmt.Errorf("ask leader %s for a read index: %w", leader, refusal.FromStatus(err))
	}
	at := ReadIndex{Term: a.GetTerm(), Index: a.GetIndex(), Voters: a.GetVoters(), IndexTerm: a.GetIndexTerm()}
	r.Learn(ctx, transport.Commit{Leader: leader, Term: at.Term, Index: at.Index, EntryTerm: at.IndexTerm})
	return at, nil
}

// sampleTerms queries voters until missing of them have reported a term no higher than term. It queries as few as
// possible, and adds another when one is slow or fails.
func (r *reader) sampleTerms(ctx context.Context, voters []string, missing int, term uint64) error {
	if missing <= 0 {
		return nil
	}
	if preferred := r.preferred.Load(); preferred != nil {
		slices.SortStableFunc(voters, func(a, b string) int { return rank(a, *preferred) - rank(b, *preferred) })
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	responses := make(chan error, len(voters))
	queried := 0
	failed := error(refusal.Unavailable("%d more voters are needed, %d are available", missing, len(voters)))
	queryNext := func() {
		if queried < len(voters) {
			id := voters[queried]
			queried++
			wg.Go(func() { responses <- r.checkTerm(ctx, id, term) })
		}
	}
	for range missing {
		queryNext()
	}
	hedge := time.NewTicker(hedgeAfter)
	defer hedge.Stop()
	for received := 0; received < queried || queried < len(voters); {
		select {
		case <-hedge.C:
			queryNext()
		case err := <-responses:
			received++
			if err == nil {
				missing--
				if missing == 0 {
					return nil
				}
				continue
			}
			failed = err
			queryNext()
		}
	}
	return fmt.Errorf("sample the voters' terms: %w", failed)
}

func rank(id, preferred string) int {
	if id == preferred {
		return 0
	}
	return 1
}

// checkTerm fails if the voter's term exceeds term. The RPC begins after the batch has closed, as the protocol requires.
func (r *reader) checkTerm(ctx context.Context, id string, term uint64) error {
	peer, err := r.Peer(id)
	if err != nil {
		return err
	}
	a, err := peer.Term(ctx, &clusterv1.TermRequest{})
	if err != nil {
		return fmt.Errorf("ask %s for its term: %w", id, refusal.FromStatus(err))
	}
	if a.GetTerm() > term {
		return laterTermError(id, a.GetTerm(), term)
	}
	r.preferred.Store(&id)
	return nil
}

func laterTermError(id string, nodeTerm, leaderTerm uint64) error {
	return refusal.Unavailable("node %s is in term %d, but the queried leader is in term %d: it may have lost leadership",
		id, nodeTerm, leaderTerm)
}
