package pulse

import (
	"context"
	"strconv"

	"github.com/hashicorp/raft"
)

// steppedDownOnTimeout reports whether this node was the leader of the current term and stepped down because responses
// were late. No other node can have won that term. A leader that steps down for another node may still show its old term,
// but has had recent responses.
func (p *Pulse) steppedDownOnTimeout(r *raft.Raft) bool {
	_, leader := r.LeaderWithID()
	ledTerm, t := p.ledTerm.Load(), p.transport.Load()
	return ledTerm != 0 && ledTerm == r.CurrentTerm() && leader == "" && t != nil && t.quorumLost(r) && p.cfg.Stands() == nil
}

// campaignAgain tries to win the next term for a leader whose followers were merely slow. It sends pre-votes immediately
// instead of waiting for Raft's election timeout. Followers that still regard this node as their leader grant them. If
// they know another leader, this node stays a follower.
func (p *Pulse) campaignAgain(r *raft.Raft, ledTerm uint64) {
	t := p.transport.Load()
	if t == nil {
		return
	}
	index, term, err := lastEntry(r)
	if err != nil {
		return
	}
	id := []byte(t.LocalAddr())
	args := &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id},
		Term:      ledTerm + 1, LastLogIndex: index, LastLogTerm: term,
	}
	var others []raft.Server
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != raft.ServerID(id) {
			others = append(others, s)
		}
	}
	granted := make(chan bool, len(others))
	for _, s := range others {
		p.calls.Go(func() {
			var response raft.RequestPreVoteResponse
			err := t.Instance.RequestPreVote(s.ID, s.Address, args, &response)
			granted <- err == nil && response.Granted
		})
	}
	need := (len(others) + 1) / 2 // a majority, together with this node
	for range others {
		if <-granted {
			need--
		}
		if need == 0 && r.CurrentTerm() == ledTerm && r.State() != raft.Leader {
			p.mu.Lock()
			p.reelectionTerm = ledTerm + 1
			p.mu.Unlock()
			ctx, cancel := context.WithTimeout(context.Background(), p.cfg.Timeout)
			defer cancel()
			t.Stand(ctx)
			return
		}
	}
}

// becomeFollower turns a candidate that knows a leader into a follower. Raft stays in that intermediate state if it was
// told to campaign and a leader contacts it before the votes arrive. If that leader then fails, the node would deny all
// votes because it still has a leader.
func (p *Pulse) becomeFollower(r *raft.Raft) {
	_, leader := r.LeaderWithID()
	t := p.transport.Load()
	if leader == "" || t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.cfg.Timeout)
	defer cancel()
	t.Follow(ctx, string(leader), r.CurrentTerm())
}

// lastEntry returns the index and term of the last entry in Raft's log.
func lastEntry(r *raft.Raft) (index, term uint64, err error) {
	stats := r.Stats() // the only API that exposes the term
	if index, err = strconv.ParseUint(stats["last_log_index"], 10, 64); err != nil {
		return 0, 0, err
	}
	term, err = strconv.ParseUint(stats["last_log_term"], 10, 64)
	return index, term, err
}
