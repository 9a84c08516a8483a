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
	// roundTimeout ends one round of the read index.
	roundTimeout = time.Second
	// hedgeAfter is when a further voter is asked although the first may yet answer.
	hedgeAfter = 25 * time.Millisecond
	// From the crowd-th read of a batch on, reads share one timer of promptly. Only then each looks at its context and sets a
	// timer of its own, so it may end that much too late.
	crowd    = 4
	promptly = 20 * time.Millisecond
)

// ReadIndex is what a leader knows: its term, the last index that any state may
// have shown (committed), and the voters of its latest configuration.
type ReadIndex struct {
	Term   uint64
	Index  uint64
	Voters []string
	// IndexTerm is the term of the entry at index.
	IndexTerm uint64
}

// reader answers how far the state must have come for a read to be
// linearizable, by the term-quorum read index. Never VerifyLeader, which
// counts answers to questions asked before.
//
// A batch of reads closes at t0. Only then the leader is asked for (T, R,
// voters), and a majority of those voters for their terms. If none exceeds T,
// nobody had won an election of a later term by t0: a winner's majority would
// have persisted that term first. So all that was acknowledged before t0 is
// of terms ≤ T, hence within R.
//
//	reads ─► forming ─close at t0─► in flight: leader (T,R,V) ─► terms of V ≤ T ─► wait for R ─► View
//	            ▲ reads that come meanwhile form the next batch
type reader struct {
	*Config
	wake chan struct{}
	// good is the voter that answered last: asked first.
	good atomic.Pointer[string]

	// mu guards forming.
	mu      sync.Mutex
	forming *readBatch
}

// readBatch is written by run before done is closed, and read after.
type readBatch struct {
	reads  int
	done   chan struct{}
	closed time.Time
	index  uint64
	err    error
	// prompt is closed after done, or by late, which the crowd-th read sets.
	prompt chan struct{}
	late   *time.Timer
}

func newReadBatch() *readBatch { return &readBatch{done: make(chan struct{})} }

// run makes one round after the other while reads wait.
func (r *reader) run(ctx context.Context) error {
	for attempt := 0; ; {
		select {
		case <-r.wake:
		case <-ctx.Done():
			r.finish(r.close(), 0, refusal.Unavailable("this node is shutting down"))
			return nil
		}
		b := r.close()
		index, err := r.round(ctx)
		r.Metrics.ReadRound(b.reads, time.Since(b.closed), err)
		r.finish(b, index, err)
		if err == nil {
			attempt = 0
			continue
		}
		_, tenure := r.Leaders.Now()
		Pause(ctx, tenure, attempt)
		attempt++
	}
}

// close ends the forming batch: from this instant on terms may be sampled for it.
func (r *reader) close() *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.forming
	r.forming = newReadBatch()
	b.closed = time.Now()
	return b
}

func (r *reader) finish(b *readBatch, index uint64, err error) {
	b.index, b.err = index, err
	close(b.done)
	if b.late != nil && b.late.Stop() {
		close(b.prompt)
	}
}

// join adds a read to the batch that is forming, and says whether it is one of a crowd.
func (r *reader) join() (b *readBatch, crowded bool) {
	r.mu.Lock()
	b = r.forming
	b.reads++
	place := b.reads
	if place == crowd {
		prompt := make(chan struct{})
		b.prompt, b.late = prompt, time.AfterFunc(promptly, func() { close(prompt) })
	}
	r.mu.Unlock()
	if place == 1 {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
	return b, place >= crowd
}

// index answers R of a batch that closed after the call began, and the instant
// it closed; it tries again until ctx ends, or until then. The error is KIND_UNAVAILABLE.
func (r *reader) index(ctx context.Context, until time.Time) (uint64, time.Time, error) {
	b, crowded := r.join()
	if crowded {
		<-b.prompt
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

// round asks the leader, then enough voters.
func (r *reader) round(ctx context.Context) (uint64, error) {
	leader, tenure := r.Leaders.Now()
	if leader == "" {
		return 0, refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress")
	}
	ctx, cancel := within(ctx, tenure, roundTimeout)
	defer cancel()
	at, err := r.ask(ctx, leader)
	if err != nil {
		return 0, err
	}
	missing, others := len(at.Voters)/2+1, make([]string, 0, len(at.Voters))
	for _, v := range at.Voters {
		switch v {
		case leader: // its term is T, read while it answered
			missing--
		case r.NodeID:
			if term := r.Term(); term > at.Term {
				return 0, laterTerm(r.NodeID, term, at.Term)
			}
			missing--
		default:
			others = append(others, v)
		}
	}
	if err := r.sample(ctx, others, missing, at.Term); err != nil {
		return 0, err
	}
	return at.Index, nil
}

func (r *reader) ask(ctx context.Context, leader string) (ReadIndex, error) {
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

// sample asks voters for their terms until enough have answered one that does
// not exceed term. It asks as few as possible, more when one is slow or fails.
func (r *reader) sample(ctx context.Context, voters []string, missing int, term uint64) error {
	if missing <= 0 {
		return nil
	}
	if good := r.good.Load(); good != nil {
		slices.SortStableFunc(voters, func(a, b string) int { return rank(a, *good) - rank(b, *good) })
	}
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	answers, asked, failed := make(chan error, len(voters)), 0, error(refusal.Unavailable("%d more voters are needed, %d are available", missing, len(voters)))
	ask := func() {
		if asked < len(voters) {
			id := voters[asked]
			asked++
			asking.Go(func() { answers <- r.termAtMost(ctx, id, term) })
		}
	}
	for range missing {
		ask()
	}
	hedge := time.NewTicker(hedgeAfter)
	defer hedge.Stop()
	for answered := 0; answered < asked || asked < len(voters); {
		select {
		case <-hedge.C:
			ask()
		case err := <-answers:
			answered++
			if err == nil {
				if missing--; missing == 0 {
					return nil
				}
				continue
			}
			failed = err
			ask()
		}
	}
	return fmt.Errorf("sample the voters' terms: %w", failed)
}

func rank(id, good string) int {
	if id == good {
		return 0
	}
	return 1
}

// termAtMost asks one voter; the call begins after the batch closed, so its sample does too.
func (r *reader) termAtMost(ctx context.Context, id string, term uint64) error {
	peer, err := r.Peer(id)
	if err != nil {
		return err
	}
	a, err := peer.Term(ctx, &clusterv1.TermRequest{})
	if err != nil {
		return fmt.Errorf("ask %s for its term: %w", id, refusal.FromStatus(err))
	}
	if a.GetTerm() > term {
		return laterTerm(id, a.GetTerm(), term)
	}
	r.good.Store(&id)
	return nil
}

func laterTerm(id string, has, leads uint64) error {
	return refusal.Unavailable("node %s is in term %d, but the queried leader is in term %d: it may have lost leadership", id, has, leads)
}
