package ledger

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// fakePeer is a node whose responses are set by its fields.
type fakePeer struct {
	clusterv1.NodeServiceClient
	index *clusterv1.ReadIndexResponse
	term  uint64
	err   error
	calls atomic.Int64
	// hold delays ReadIndex until closed.
	hold chan struct{}
}

func (p *fakePeer) ReadIndex(ctx context.Context, _ *clusterv1.ReadIndexRequest, _ ...grpc.CallOption) (*clusterv1.ReadIndexResponse, error) {
	p.calls.Add(1)
	if p.hold != nil {
		select {
		case <-p.hold:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return p.index, p.err
}

func (p *fakePeer) Term(context.Context, *clusterv1.TermRequest, ...grpc.CallOption) (*clusterv1.TermResponse, error) {
	p.calls.Add(1)
	return &clusterv1.TermResponse{Term: p.term}, p.err
}

func fakeReader(self string, term uint64, leader string, peers map[string]*fakePeer) *reader {
	l := NewLeaders()
	l.Set(leader)
	cfg := &Config{NodeID: self, Leaders: l, Term: func() uint64 { return term }, Metrics: noMetrics{},
		OwnIndex: func() (ReadIndex, error) {
			a := peers[self].index
			return ReadIndex{Term: a.GetTerm(), Index: a.GetIndex(), Voters: a.GetVoters()}, nil
		},
		Peer:  func(id string) (clusterv1.NodeServiceClient, error) { return peers[id], nil },
		Learn: func(context.Context, transport.Commit) {}}
	return &reader{Config: cfg, wake: make(chan struct{}, 1), pending: newReadBatch()}
}

// TestTermQuorumUsesLeadersVoters checks that a read needs a majority of the leader's voters, not of those known to the
// requesting node, and that voters in a later term do not count.
func TestTermQuorumUsesLeadersVoters(t *testing.T) {
	down := errors.New("down")
	abc, abcde := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}
	for _, c := range []struct {
		name, self string
		own        uint64 // the requesting node's term
		voters     []string
		terms      map[string]uint64 // 0 means that the node is down
		ok         bool
	}{
		{"asker and leader are a majority of three", "b", 5, abc, nil, true},
		{"the asker has heard of a later term", "b", 6, abc, nil, false},
		{"an asker behind in terms is fine", "b", 4, abc, nil, true},
		{"the leader itself asks one other", "a", 5, abc, map[string]uint64{"b": 5}, true},
		{"the leader alone of three is no majority", "a", 5, abc, nil, false},
		{"deposed: the others are in a later term", "a", 5, abc, map[string]uint64{"b": 6, "c": 6}, false},
		{"one in a later term does not matter if a majority is not", "a", 5, abc, map[string]uint64{"b": 6, "c": 5}, true},
		{"an asker without a vote does not count", "x", 5, abc, nil, false},
		{"an asker without a vote asks another", "x", 9, abc, map[string]uint64{"c": 5}, true},
		{"five voters: asker and leader are not enough", "b", 5, abcde, map[string]uint64{"c": 6, "d": 6, "e": 6}, false},
		{"five voters with one more", "b", 5, abcde, map[string]uint64{"c": 6, "e": 5}, true},
		{"a lone voter asks nobody", "a", 5, []string{"a"}, nil, true},
		{"a leader that is being removed does not count", "x", 5, []string{"b", "c"}, map[string]uint64{"b": 5}, false},
		{"no voters at all", "a", 5, nil, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			peers := map[string]*fakePeer{}
			for _, id := range append(slices.Clone(abcde), "x") {
				peers[id] = &fakePeer{term: c.terms[id]}
				if c.terms[id] == 0 {
					peers[id].err = down
				}
			}
			peers["a"].index, peers["a"].err = &clusterv1.ReadIndexResponse{Term: 5, Index: 42, Voters: c.voters}, nil
			peers["former"] = &fakePeer{term: 5}
			for _, previous := range [][]string{nil, c.voters, abcde, {"a", "former"}} {
				for _, roundTrip := range []time.Duration{0, distantFrom} {
					r := fakeReader(c.self, c.own, "a", peers)
					r.lastVoters.Store(&previous)
					r.times.record(roundTrip)
					index, err := r.round(t.Context())
					if c.ok != (err == nil) || c.ok && index != 42 {
						t.Errorf("after a round of %v with the voters %v: index %d, %v", roundTrip, previous, index, err)
					}
				}
			}
		})
	}
}

func TestConcurrentReadsShareRounds(t *testing.T) {
	synctest.Test(t, shareRounds)
}

func shareRounds(t *testing.T) {
	leader := &fakePeer{index: &clusterv1.ReadIndexResponse{Term: 1, Index: 1, Voters: []string{"a", "b", "c"}}, hold: make(chan struct{})}
	r := fakeReader("b", 1, "a", map[string]*fakePeer{"a": leader})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.run(ctx) }()
	var reads sync.WaitGroup
	read := func() {
		reads.Go(func() {
			if _, _, err := r.index(t.Context(), time.Now().Add(time.Hour)); err != nil {
				t.Error(err)
			}
		})
	}
	read()
	synctest.Wait() // the first round is in progress
	for range 500 {
		read()
	}
	synctest.Wait() // the other reads are waiting
	r.mu.Lock()
	if forming := r.pending.reads; forming != 500 || leader.calls.Load() != 1 {
		t.Errorf("%d wait for the second round, %d were begun", forming, leader.calls.Load())
	}
	r.mu.Unlock()
	close(leader.hold)
	reads.Wait()
	if n := leader.calls.Load(); n != 2 {
		t.Errorf("501 reads made %d rounds, want 2", n)
	}
	stop()
	<-ended
}

// TestReadRoundEndsOnLeaderChange checks that a round fails as soon as the leader changes, without waiting for its
// timeout.
func TestReadRoundEndsOnLeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &fakePeer{hold: make(chan struct{})}
		r := fakeReader("b", 1, "a", map[string]*fakePeer{"a": leader})
		ended := make(chan error)
		go func() { _, err := r.round(t.Context()); ended <- err }()
		synctest.Wait()
		if calls := leader.calls.Load(); calls != 1 {
			t.Fatalf("the leader was asked %d times", calls)
		}
		began := time.Now()
		r.Leaders.Set("")
		if err := <-ended; err == nil || time.Since(began) != 0 {
			t.Errorf("a read index of a leader that is gone: %v, after %v", err, time.Since(began))
		}
	})
}

// TestBatchedReadsKeepTheirOwnDeadlines checks that each read in a large batch fails at its own deadline or when its
// context ends, whether the leader hangs or fails. A failed round does not end a read.
func TestBatchedReadsKeepTheirOwnDeadlines(t *testing.T) {
	for name, leader := range map[string]func() *fakePeer{
		"silent":  func() *fakePeer { return &fakePeer{hold: make(chan struct{})} },
		"failing": func() *fakePeer { return &fakePeer{err: errors.New("down")} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := fakeReader("b", 1, "a", map[string]*fakePeer{"a": leader()})
				running, stop := context.WithCancel(t.Context())
				var reads, rounds sync.WaitGroup
				began := time.Now()
				for i := range 4 * sharedTimerFrom {
					reads.Go(func() {
						ends := 100 * time.Millisecond << (i % 2)
						ctx, cancel := context.WithTimeout(t.Context(), ends)
						defer cancel()
						_, _, err := r.index(ctx, began.Add(150*time.Millisecond))
						if took := time.Since(began); err == nil || took != min(ends, 150*time.Millisecond) {
							t.Errorf("a read ended after %v: %v", took, err)
						}
					})
				}
				synctest.Wait() // all reads are in one batch
				rounds.Go(func() { _ = r.run(running) })
				reads.Wait()
				stop()
				rounds.Wait()
			})
		})
	}
}

// TestBatchGrowsOnlyUnderLoad measures, in simulated time, how long the reads that follow a round wait for the next one.
func TestBatchGrowsOnlyUnderLoad(t *testing.T) {
	for _, c := range []struct {
		name        string
		first, next int
		round, want time.Duration
	}{
		{"few clients", minConcurrent - 1, 1, time.Millisecond, 0},
		{"most clients return", 20, 18, time.Millisecond, 0},
		{"a full batch of many clients", 200, fullBatch, time.Millisecond, 0},
		{"few clients return", 20, 17, time.Millisecond, growthRounds * time.Millisecond},
		{"a distant leader", 20, 1, 100 * time.Millisecond, maxGrowthDelay},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader := &fakePeer{hold: make(chan struct{}), index: &clusterv1.ReadIndexResponse{Term: 1, Index: 7, Voters: []string{"a", "b"}}}
				r := fakeReader("b", 1, "a", map[string]*fakePeer{"a": leader})
				join := func(n int) (b *readBatch) {
					for range n {
						b, _ = r.join()
					}
					return b
				}
				running, stop := context.WithCancel(t.Context())
				var rounds sync.WaitGroup
				defer rounds.Wait()
				defer stop()
				first := join(c.first)
				rounds.Go(func() { _ = r.run(running) })
				time.Sleep(c.round)
				close(leader.hold)
				<-first.done
				synctest.Wait()

				leader.index = &clusterv1.ReadIndexResponse{Term: 1, Index: 8, Voters: []string{"a", "b"}}
				began, next := time.Now(), join(c.next)
				<-next.done
				if waited := time.Since(began); waited != c.want || next.index != 8 || next.reads != c.next {
					t.Errorf("%d reads got index %d after %v, want %d reads, index 8 and %v", next.reads, next.index, waited, c.next, c.want)
				}
			})
		})
	}
}
