package ledger

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// hedgeAfter is the delay after which another voter is queried while earlier requests are still pending.
const hedgeAfter = 25 * time.Millisecond

// termSampler queries voters for their terms, each at most once. It belongs to one round: a sample from another round may
// precede the closing of this round's batch, and would prove nothing.
type termSampler struct {
	*reader
	leader  string
	queried []string
	samples chan termSample
	calls   sync.WaitGroup
}

// termSample is the response of one voter.
type termSample struct {
	voter string
	term  uint64
	err   error
}

// begin queries as few voters as a majority needs. A distant node queries all, so that the nearest ones decide. It returns
// the voters other than the leader and this node, and how many of them the majority needs.
func (s *termSampler) begin(ctx context.Context, voters []string) (others []string, needed int) {
	needed = len(voters)/2 + 1
	preferred := s.preferred.Load()
	for _, v := range voters {
		switch {
		case v == s.leader || v == s.NodeID: // their terms cost no request
			needed--
		case preferred != nil && v == *preferred:
			others = slices.Insert(others, 0, v)
		default:
			others = append(others, v)
		}
	}
	wanted := needed
	if needed > 0 && s.times.isDistant() {
		wanted = len(others)
	}
	for range wanted - s.countQueried(others) {
		s.queryNext(ctx, others)
	}
	return others, needed
}

func (s *termSampler) countQueried(voters []string) (n int) {
	for _, v := range voters {
		if slices.Contains(s.queried, v) {
			n++
		}
	}
	return n
}

// queryNext queries the first of the voters that has not been queried yet, if there is one.
func (s *termSampler) queryNext(ctx context.Context, voters []string) {
	i := slices.IndexFunc(voters, func(v string) bool { return !slices.Contains(s.queried, v) })
	if i < 0 {
		return
	}
	voter := voters[i]
	s.queried = append(s.queried, voter)
	s.calls.Go(func() {
		term, err := s.fetchTerm(ctx, voter)
		select {
		case s.samples <- termSample{voter, term, err}:
		case <-ctx.Done():
		}
	})
}

// confirm waits until a majority of the leader's voters have reported a term no higher than the leader's. It queries another
// voter when one is slow or fails.
func (s *termSampler) confirm(ctx context.Context, at ReadIndex) error {
	if s.leader != s.NodeID && slices.Contains(at.Voters, s.NodeID) {
		if err := (termSample{voter: s.NodeID, term: s.Term()}).check(at.Term); err != nil {
			return err
		}
	}
	others, needed := s.begin(ctx, at.Voters)
	if needed <= 0 {
		return nil
	}
	failed := error(refusal.Unavailable("%d more voters are needed, %d are available", needed, len(others)))
	hedge := time.NewTicker(hedgeAfter)
	defer hedge.Stop()
	for received := 0; received < len(others); {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the terms of %d more of the voters %v: %w", needed, others, ctx.Err())
		case <-hedge.C:
			s.queryNext(ctx, others)
		case sample := <-s.samples:
			if !slices.Contains(others, sample.voter) { // it was a voter in an earlier round
				continue
			}
			received++
			if err := sample.check(at.Term); err != nil {
				failed = err
				s.queryNext(ctx, others)
				continue
			}
			s.preferred.Store(&sample.voter)
			needed--
			if needed == 0 {
				return nil
			}
		}
	}
	return fmt.Errorf("sample the voters' terms: %w", failed)
}

func (s *termSampler) fetchTerm(ctx context.Context, voter string) (uint64, error) {
	peer, err := s.Peer(voter)
	if err != nil {
		return 0, err
	}
	a, err := peer.Term(ctx, &clusterv1.TermRequest{}, transport.Frequent())
	if err != nil {
		return 0, fmt.Errorf("ask %s for its term: %w", voter, refusal.FromStatus(err))
	}
	return a.GetTerm(), nil
}

// check fails if the voter did not respond, or if its term exceeds the leader's.
func (s termSample) check(leaderTerm uint64) error {
	if s.term > leaderTerm {
		return refusal.Unavailable("node %s is in term %d, but the queried leader is in term %d: it may have lost leadership",
			s.voter, s.term, leaderTerm)
	}
	return s.err
}
