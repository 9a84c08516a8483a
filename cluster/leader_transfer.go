package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// stalledTargetBackoff is how long a voter is not chosen as a target after it failed to catch up during a transfer. An
// append to it times out within this time.
const stalledTargetBackoff = 6 * time.Second

// leadershipTransfer transfers leadership to another voter. It is safe for concurrent use.
//
// It remembers transfers that timed out while the target was catching up. The Raft library leaves such a request in the
// target's replication channel, which has room for one. A second transfer would block on that channel, forever if
// leadership is lost first, and this node would then accept no writes in any later term.
type leadershipTransfer struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	raft    *raftHandle
	roster  *roster
	leaders *ledger.Leaders
	peers   *peers
	term    *leaderTerm
	// host is nil without a listener.
	host *transport.Host

	mu      sync.Mutex // guards stalled
	stalled map[raft.ServerID]time.Time
}

// checkTarget returns an error if a transfer to the voter recently timed out, or if the voter has stopped responding to
// heartbeats. A voter with a hung disk still responds to other RPCs. A voter that has not responded yet, as after an
// election, passes.
func (h *leadershipTransfer) checkTarget(id raft.ServerID) error {
	h.mu.Lock()
	since := time.Since(h.stalled[id])
	h.mu.Unlock()
	if since < stalledTargetBackoff {
		return fmt.Errorf("a leadership transfer to node %s failed %v ago: its log is missing entries", id, since.Round(time.Millisecond))
	}
	term, _ := h.raft.isLeader()
	lastContact := h.host.Raft().Heard(term, string(id))
	if silent := time.Since(lastContact); !lastContact.IsZero() && silent > 2*h.cfg.scaleTimeout(raftTimeout) {
		return fmt.Errorf("node %s has not responded for %v", id, silent.Round(time.Millisecond))
	}
	return nil
}

// startTo starts a transfer to a voter, unless it is known to be unreachable. Raft would reject writes until the transfer
// times out.
func (h *leadershipTransfer) startTo(id raft.ServerID) raft.Future {
	if err := h.checkTarget(id); err != nil {
		return failedFuture{err}
	}
	return transferFuture{Future: h.raft.current().LeadershipTransferToServer(id, raft.ServerAddress(id)), target: id, owner: h}
}

// startToBest starts a transfer to the voter that bestTarget selects.
func (h *leadershipTransfer) startToBest(ctx context.Context) raft.Future {
	id, _, err := h.bestTarget(ctx)
	if err != nil {
		return failedFuture{err}
	}
	return h.startTo(id)
}

// bestTarget returns the responding voter with the longest log, preferring voters with free disk space. low is true if
// none has space. Raft's own choice would consider only the log.
func (h *leadershipTransfer) bestTarget(ctx context.Context) (id raft.ServerID, low bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.scaleTimeout(raftTimeout)/2) // as long as the transfer itself may take
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var best *clusterv1.TermResponse
	for _, voter := range voters(h.raft.configuration()) {
		if voter == h.id || h.checkTarget(raft.ServerID(voter)) != nil {
			continue
		}
		wg.Go(func() {
			peer, err := h.peers.client(voter)
			if err != nil {
				return
			}
			a, err := peer.Term(ctx, &clusterv1.TermRequest{})
			mu.Lock()
			defer mu.Unlock()
			if err == nil && (best == nil || isBetterTarget(a, best)) {
				id, best = raft.ServerID(voter), a
			}
		})
	}
	wg.Wait()
	if best == nil {
		return "", false, errors.New("no voter that could become leader has responded")
	}
	return id, best.GetLowOnSpace(), nil
}

// isBetterTarget reports whether a would make a better leader than b.
func isBetterTarget(a, b *clusterv1.TermResponse) bool {
	if a.GetLowOnSpace() != b.GetLowOnSpace() {
		return b.GetLowOnSpace()
	}
	return a.GetLastLog() > b.GetLastLog()
}

// transferFuture is a running transfer. It records the target as stalled if the transfer times out.
type transferFuture struct {
	raft.Future
	target raft.ServerID
	owner  *leadershipTransfer
}

func (h transferFuture) Error() error {
	err := h.Future.Error()
	if err != nil && strings.Contains(err.Error(), "leadership transfer timeout") { // Raft exports no error value for this
		h.owner.mu.Lock()
		defer h.owner.mu.Unlock()
		if h.owner.stalled == nil {
			h.owner.stalled = map[raft.ServerID]time.Time{}
		}
		h.owner.stalled[h.target] = time.Now()
	}
	return err
}

// failedFuture is a transfer that was not started.
type failedFuture struct{ err error }

func (r failedFuture) Error() error { return r.err }

// stepDown implements Node.StepDown.
func (h *leadershipTransfer) stepDown(ctx context.Context) error {
	voters := voters(h.raft.configuration())
	if len(voters) < 2 || !slices.Contains(voters, h.id) {
		return nil
	}
	for attempt := 0; ; attempt++ {
		_, err := h.runUntilNewLeader(ctx, func() raft.Future { return h.startToBest(ctx) })
		if err == nil {
			return nil
		}
		if _, tenure := h.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			return err
		}
	}
}

// runUntilNewLeader calls start until another node is the leader, and returns that node's ID. While there is no leader it
// waits, because this node may win the election.
func (h *leadershipTransfer) runUntilNewLeader(ctx context.Context, start func() raft.Future) (string, error) {
	for attempt := 0; ; attempt++ {
		term, isLeader := h.raft.isLeader()
		if !isLeader {
			id, tenure := h.leaders.Now()
			if id != "" && id != h.id {
				return id, nil
			}
			if !ledger.Pause(ctx, tenure, attempt) {
				return "", fmt.Errorf("transfer leadership: no other node became leader: %w", context.Cause(ctx))
			}
			continue
		}
		// Raft never completes the future if it shuts down, and does not while its disk hangs.
		done := make(chan error, 1)
		go func() { done <- start().Error() }()
		select {
		case err := <-done:
			if err != nil {
				return "", fmt.Errorf("transfer leadership: %w", err)
			}
		case <-ctx.Done():
			return "", fmt.Errorf("transfer leadership: %w", context.Cause(ctx))
		}
		for again := false; !again; {
			id, tenure := h.leaders.Now()
			if id != h.id && id != "" {
				return id, nil
			}
			if !ledger.Pause(ctx, tenure, 0) {
				return "", fmt.Errorf("transfer leadership: %w", context.Cause(ctx))
			}
			now, isLeader := h.raft.isLeader()
			again = isLeader && now != term // the target failed, and this node was elected again
		}
	}
}

// transferOnLeader implements Node.Transfer on the leader.
func (h *leadershipTransfer) transferOnLeader(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	if h.term.opened.Load() == nil {
		return "", refusal.Unavailable("node %s is not the leader, or was only just elected", h.id)
	}
	reject := func(format string, args ...any) error {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, format, args...)
	}
	voting := voters(h.raft.configuration())
	if len(voting) < 2 && node == "" {
		return "", reject("node %s is the only voter: no other node can become leader", h.id)
	}
	start, to := func() raft.Future { return h.startToBest(ctx) }, ""
	if node != "" {
		id, err := h.roster.lookupID(node)
		switch {
		case err != nil:
			return "", err
		case id == h.id:
			return id, nil
		case !slices.Contains(voting, id):
			return "", reject("node %s is not a voter, so it cannot become leader", id)
		}
		to, start = id, func() raft.Future { return h.startTo(raft.ServerID(id)) }
	}
	h.log.Info("transferring leadership", "to", node, "by", by.GetActor().GetName())
	return h.transferWith(ctx, to, start)
}

// transferWith transfers leadership to the voter to, or to any voter if to is empty. If this node loses leadership in
// another way meanwhile, the error is KIND_UNAVAILABLE, so that the caller retries with the new leader.
func (h *leadershipTransfer) transferWith(ctx context.Context, to string, start func() raft.Future) (string, error) {
	leader, err := h.runUntilNewLeader(ctx, start)
	_, isLeader := h.raft.isLeader()
	switch {
	case err == nil && (to == "" || leader == to):
		return leader, nil
	case err == nil:
		return "", refusal.Unavailable("leadership was lost to node %s before the transfer completed", leader)
	case isLeader:
		return "", meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, "%v: the other node may be down or lagging; this node remains the leader", err)
	}
	return "", refusal.Unavailable("leadership was lost before the transfer completed: %v", err)
}
