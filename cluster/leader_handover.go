package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/pace"
)

const (
	// handoverInterval is the minimum length of a round. An idle follower requests two read indexes in that time.
	handoverInterval = 5 * time.Second
	// handoverRounds is the number of consecutive rounds that must find a problem.
	handoverRounds = 3
	// The pause after an attempt doubles between these limits, in case a transfer does not help.
	minHandoverPause, maxHandoverPause = time.Minute, time.Hour
)

// handover moves leadership away from a node that Raft considers healthy, but that cannot do a leader's work.
type handover struct {
	*leadershipTransfer
	// callers has the IDs of the nodes that have requested a read index in this round.
	callers sync.Map
}

// SetStoreCheck registers a function that returns an error while this node cannot use the layer store. The node then gives
// leadership to a voter that can, and does not replace a voter that leaves. Call it before Run. The function must not block.
func (n *Node) SetStoreCheck(check func() error) { n.health.checkStore = check }

func (h *handover) run(ctx context.Context) error {
	var attempted time.Time
	var pause time.Duration
	// A lagging follower waits for Config.Hold between its requests.
	interval := max(handoverInterval, h.cfg.scaleInterval(handoverInterval), h.cfg.Hold)
	for rounds := 0; pace.Wait(ctx, interval); {
		problem := h.findProblem()
		rounds++
		if problem == nil {
			rounds = 0
		}
		if rounds < handoverRounds || time.Since(attempted) < pause || !h.attempt(ctx, problem) {
			continue
		}
		if time.Since(attempted) > 2*maxHandoverPause {
			pause = 0
		}
		attempted, pause = time.Now(), min(max(2*pause, minHandoverPause), maxHandoverPause)
	}
	return nil
}

// findProblem ends a round, and returns why this node should stop leading, or nil.
func (h *handover) findProblem() error {
	defer h.callers.Clear()
	if _, leads := h.raft.isLeader(); !leads {
		return nil
	}
	all, connected := voters(h.raft.configuration()), 0
	for _, id := range all {
		if _, called := h.callers.Load(id); called || id == h.id {
			connected++
		}
	}
	if failureTolerance(connected, len(all)) < 0 {
		return errors.New("most voters cannot connect to this node: check the firewall for cluster.addr")
	}
	return h.health.storeProblem()
}

// attempt tries to transfer leadership. It returns false if no other voter is suitable.
func (h *handover) attempt(ctx context.Context, problem error) bool {
	members := h.health.members(ctx, h.id)
	i := slices.IndexFunc(members, func(m Member) bool {
		return m.Voter && !m.Leader && m.isHealthy() && !m.lacksStore
	})
	if i < 0 {
		return false
	}
	target := raft.ServerID(members[i].GetId())
	h.log.Warn("transferring leadership", "to", target, "reason", problem)
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	if _, err := h.runUntilNewLeader(ctx, func() raft.Future { return h.startTo(target) }); err != nil {
		h.log.Warn("no new leader has contacted this node", "error", err)
	}
	return true
}
