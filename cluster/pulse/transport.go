package pulse

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/transport"
)

const (
	// Before it requests pre-votes, a candidate waits Timeout/firstDelayDivisor, plus Timeout/staggerDivisor for each
	// voter with a lower ID.
	firstDelayDivisor = 5
	staggerDivisor    = 8
	// maxStagger limits the number of voters that add to the delay.
	maxStagger = 4
)

// Transport is a raft.Transport that applies a Pulse's timing to heartbeats and votes. Each raft.Raft needs its own.
type Transport struct {
	*transport.Instance
	pulse *Pulse
	// lastPrefetch is the start of the interval in which prefetchHeartbeats last ran, in Unix nanoseconds.
	lastPrefetch atomic.Int64

	mu sync.Mutex // guards heartbeaters
	// heartbeaters has an entry for each peer, for the latest term in which this node was the leader.
	heartbeaters map[raft.ServerID]*heartbeater
}

// Over wraps the transport of one raft.Raft.
func (p *Pulse) Over(i *transport.Instance) *Transport {
	t := &Transport{Instance: i, pulse: p, heartbeaters: map[raft.ServerID]*heartbeater{}}
	p.mu.Lock()
	p.self = string(i.LocalAddr())
	p.mu.Unlock()
	i.BeforePreVote(p.onPreVote)
	p.transport.Store(t)
	return t
}

// SetHeartbeatHandler implements raft.Transport.
func (t *Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle == nil {
		t.Instance.SetHeartbeatHandler(nil)
		return
	}
	t.Instance.SetHeartbeatHandler(func(rpc raft.RPC) {
		handle(rpc)
		if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && t.fromCurrentLeader(r) {
			t.pulse.recordHeartbeat(string(r.ID), r.Term)
		}
	})
}

// fromCurrentLeader reports whether Raft accepted the sender of r as its leader.
func (t *Transport) fromCurrentLeader(r *raft.AppendEntriesRequest) bool {
	current := t.pulse.cfg.Raft()
	if current == nil {
		return false
	}
	_, leader := current.LeaderWithID()
	return string(leader) == string(r.ID)
}

// errDeposed stops the heartbeats of a former leader. Raft keeps sending them until its last AppendEntries to the peer
// ends, seconds after it stepped down, which would prevent an election.
var errDeposed = errors.New("this node is no longer the leader")

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(
	id raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if !transport.IsHeartbeat(args) {
		err := t.Instance.AppendEntries(id, at, args, resp)
		if err == nil && resp.Success && len(args.Entries) == 0 {
			t.heartbeaterFor(id, args.Term).delayIdleAppend(args, t.Done())
		}
		return err
	}
	sender := t.heartbeaterFor(id, args.Term)
	sender.nonvoter.Store(t.isNonvoter(id))
	sender.waitUntilDue(t.Done())
	if !t.pulse.isLeader(args.Term) {
		return errDeposed
	}
	t.pulse.ledTerm.Store(args.Term)
	t.prefetchHeartbeats()
	sent := *args // copy, because the RPC may outlive this call
	response, err := sender.heartbeat(func() (raft.AppendEntriesResponse, error) {
		var response raft.AppendEntriesResponse
		err := t.Instance.AppendEntries(id, at, &sent, &response)
		return response, err
	})
	if err == nil {
		*resp = response
	}
	return err
}

// isNonvoter reports whether a peer is a non-voter in the latest configuration.
func (t *Transport) isNonvoter(id raft.ServerID) bool {
	r := t.pulse.cfg.Raft()
	return r != nil && slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Suffrage == raft.Nonvoter
	})
}

// prefetchHeartbeats makes Raft request the next heartbeats as soon as the current ones are answered, so that they wait
// in waitUntilDue. Otherwise Raft's timers would wake the node once more for each peer. VerifyLeader is the only way to
// skip those timers; its result is meaningless here. If Raft is too busy to react, its timers still apply.
func (t *Transport) prefetchHeartbeats() {
	instant := time.Now().Truncate(t.pulse.cfg.Timeout / intervalDivisor).UnixNano()
	if r := t.pulse.cfg.Raft(); r != nil && !t.pulse.fastHeartbeats() && t.lastPrefetch.Swap(instant) != instant {
		r.VerifyLeader()
	}
}

// heartbeaterFor returns the heartbeater for a peer and term. A new term discards the old ones, including those of
// removed members.
func (t *Transport) heartbeaterFor(id raft.ServerID, term uint64) *heartbeater {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.heartbeaters[id]
	if b == nil || b.term < term {
		for other, old := range t.heartbeaters {
			if old.term < term {
				delete(t.heartbeaters, other)
			}
		}
		b = newHeartbeater(t.pulse, term)
		// A majority has just voted for this node, so treat the peer as just heard from. Assume that it can be as slow as
		// recent leaders were.
		b.lastContact = time.Now()
		b.gaps.add(b.lastContact, t.pulse.longestLeaderGap())
		t.heartbeaters[id] = b
	}
	return b
}

// quorumLost reports whether fewer than a majority of the voters have responded recently.
func (t *Transport) quorumLost(r *raft.Raft) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	responded, voters := 1, 1 // this node
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter || s.ID == raft.ServerID(t.LocalAddr()) {
			continue
		}
		voters++
		if b := t.heartbeaters[s.ID]; b != nil && b.recentlyResponded() {
			responded++
		}
	}
	return responded <= voters/2
}

// RequestPreVote implements raft.WithPreVote. It staggers the request as described in the package documentation.
func (t *Transport) RequestPreVote(
	id raft.ServerID, at raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	delay := time.NewTimer(t.preVoteDelay())
	defer delay.Stop()
	select {
	case <-delay.C:
	case <-t.Done():
	}
	r := t.pulse.cfg.Raft()
	if (r != nil && r.State() != raft.Candidate) || !t.pulse.beginPreVote() { // a leader or a preferred candidate appeared meanwhile
		*resp = raft.RequestPreVoteResponse{Term: args.Term}
		return nil
	}
	err := t.Instance.RequestPreVote(id, at, args, resp)
	resp.Granted = t.pulse.endPreVote(resp.Granted)
	return err
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(
	id raft.ServerID, at raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	t.pulse.recordCandidacy(args.Term, args.LeadershipTransfer)
	return t.Instance.RequestVote(id, at, args, resp)
}

// preVoteDelay returns how long this node waits before it requests pre-votes.
func (t *Transport) preVoteDelay() time.Duration {
	timeout, r := t.pulse.cfg.Timeout, t.pulse.cfg.Raft()
	if r == nil {
		return 0
	}
	lowerIDs, lastLeader, self := 0, t.pulse.Before(), string(t.LocalAddr())
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != lastLeader && id < self {
			lowerIDs++
		}
	}
	return timeout/firstDelayDivisor + time.Duration(min(lowerIDs, maxStagger))*timeout/staggerDivisor
}
