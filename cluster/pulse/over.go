package pulse

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/transport"
)

const (
	// A candidate waits for a share of the timeout before it asks for votes, and for a further one for each voter before it.
	firstShare = 5
	nextShare  = 8
	// turnsMost bounds the voters that are waited for.
	turnsMost = 4
)

// Transport is Raft's, with the patience of a Pulse between. One for each Raft.
type Transport struct {
	*transport.Instance
	pulse *Pulse
	// asked is the instant of the last askAhead.
	asked atomic.Int64

	mu sync.Mutex // guards beats
	// beats are the heartbeats to each peer, of the last term that this node led.
	beats map[raft.ServerID]*beats
}

// Over is the transport for one Raft.
func (p *Pulse) Over(i *transport.Instance) *Transport {
	t := &Transport{Instance: i, pulse: p, beats: map[raft.ServerID]*beats{}}
	p.mu.Lock()
	p.self = string(i.LocalAddr())
	p.mu.Unlock()
	i.BeforePreVote(p.yield)
	p.over.Store(t)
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
		if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && t.follows(r) {
			t.pulse.hear(string(r.ID), r.Term)
		}
	})
}

// follows says whether Raft took the heartbeat for that of its leader.
func (t *Transport) follows(r *raft.AppendEntriesRequest) bool {
	now := t.pulse.cfg.Raft()
	if now == nil {
		return false
	}
	_, leader := now.LeaderWithID()
	return string(leader) == string(r.ID)
}

// errDeposed: Raft sends heartbeats until its last append to the peer has ended, seconds after it has stepped down, and so keeps the
// others from electing anybody.
var errDeposed = errors.New("this node is no longer the leader")

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !transport.IsHeartbeat(args) {
		return t.Instance.AppendEntries(id, at, args, resp)
	}
	beats := t.to(id, args.Term)
	beats.rest(t.Done())
	if !t.pulse.leads(args.Term) {
		return errDeposed
	}
	t.pulse.led.Store(args.Term)
	t.askAhead()
	sent := *args // it may be under way when Raft goes on
	answer, err := beats.beat(func() (raft.AppendEntriesResponse, error) {
		var answer raft.AppendEntriesResponse
		err := t.Instance.AppendEntries(id, at, &sent, &answer)
		return answer, err
	})
	if err == nil {
		*resp = answer
	}
	return err
}

// askAhead has Raft ask for the next heartbeats as soon as these are answered, so that they wait in beats.rest. Else its own timer
// would wake the node once more for each peer. Nothing but VerifyLeader skips that timer; its answer is worthless. Where Raft is too
// busy to hear it, the timer holds.
func (t *Transport) askAhead() {
	instant := time.Now().Truncate(t.pulse.cfg.Timeout / restShare).UnixNano()
	if r := t.pulse.cfg.Raft(); r != nil && !t.pulse.hurries() && t.asked.Swap(instant) != instant {
		r.VerifyLeader()
	}
}

// to are the heartbeats to a peer in a term. Those of members that are gone go with the term.
func (t *Transport) to(id raft.ServerID, term uint64) *beats {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.beats[id]
	if b == nil || b.term < term {
		for other, old := range t.beats {
			if old.term < term {
				delete(t.beats, other)
			}
		}
		b = newBeats(t.pulse, term)
		// It has answered as late as this node was used to, lately: it, or enough others, have just voted.
		b.heard = time.Now()
		b.silent.add(b.heard, t.pulse.borne())
		t.beats[id] = b
	}
	return b
}

// silenced says whether too few voters have been heard lately for this node to lead.
func (t *Transport) silenced(r *raft.Raft) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	heard, voters := 1, 1 // itself
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter || s.ID == raft.ServerID(t.LocalAddr()) {
			continue
		}
		voters++
		if b := t.beats[s.ID]; b != nil && b.lately() {
			heard++
		}
	}
	return heard <= voters/2
}

// RequestPreVote implements raft.WithPreVote. It waits for this node's turn: see the package.
func (t *Transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	turn := time.NewTimer(t.turn())
	defer turn.Stop()
	select {
	case <-turn.C:
	case <-t.Done():
	}
	r := t.pulse.cfg.Raft()
	if r != nil && r.State() != raft.Candidate || !t.pulse.ask() { // a leader was heard meanwhile, or another candidate
		*resp = raft.RequestPreVoteResponse{Term: args.Term}
		return nil
	}
	err := t.Instance.RequestPreVote(id, at, args, resp)
	resp.Granted = t.pulse.asked(resp.Granted)
	return err
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.pulse.stand(args.Term, args.LeadershipTransfer)
	return t.Instance.RequestVote(id, at, args, resp)
}

// turn is how long this node waits before it asks for votes.
func (t *Transport) turn() time.Duration {
	timeout, r := t.pulse.cfg.Timeout, t.pulse.cfg.Raft()
	if r == nil {
		return 0
	}
	before, gone, self := 0, t.pulse.Before(), string(t.LocalAddr())
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != gone && id < self {
			before++
		}
	}
	return timeout/firstShare + time.Duration(min(before, turnsMost))*timeout/nextShare
}
