package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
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
	health  *memberHealth
	// host is nil without a listener.
	host *transport.Host

	mu      sync.Mutex // guards stalled
	stalled map[raft.ServerID]time.Time
}

// checkTarget returns an error if a transfer to the voter recently timed out, or if the voter has stopped responding to
// heartbeats. A voter with a hung disk still responds to other RPCs. A voter that has not responded yet, as after an
// election, passes.
func (t *leadershipTransfer) checkTarget(id raft.ServerID) error {
	t.mu.Lock()
	since := time.Since(t.stalled[id])
	t.mu.Unlock()
	if since < stalledTargetBackoff {
		return fmt.Errorf("a leadership transfer to node %s failed %v ago: its log is missing entries", id, since.Round(time.Millisecond))
	}
	term, _ := t.raft.isLeader()
	lastContact := t.host.Raft().Heard(term, string(id))
	if silent := time.Since(lastContact); !lastContact.IsZero() && silent > 2*t.cfg.scaleTimeout(raftTimeout) {
		return fmt.Errorf("node %s has not responded for %v", id, silent.Round(time.Millisecond))
	}
	return nil
}

// startTo starts a transfer to a voter, unless it is known to be unreachable. Raft would reject writes until the transfer
// times out.
func (t *leadershipTransfer) startTo(id raft.ServerID) raft.Future {
	if err := t.checkTarget(id); err != nil {
		return failedFuture{err}
	}
	return transferFuture{Future: t.raft.current().LeadershipTransferToServer(id, raft.ServerAddress(id)), target: id, owner: t}
}

// startToBest starts a transfer to the voter that bestTarget selects.
func (t *leadershipTransfer) startToBest(ctx context.Context) raft.Future {
	id, _, err := t.bestTarget(ctx)
	if err != nil {
		return failedFuture{err}
	}
	return t.startTo(id)
}

// bestTarget returns the responding voter with the longest log, preferring voters with free disk space, and then those that are not
// leaving. low is true if none has space. Raft's own choice would consider only the log.
func (t *leadershipTransfer) bestTarget(ctx context.Context) (id raft.ServerID, low bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.scaleTimeout(raftTimeout)/2) // as long as the TimeoutNow RPC of the transfer may take
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var best *clusterv1.TermResponse
	for _, voter := range voters(t.raft.configuration()) {
		if voter == t.id || t.checkTarget(raft.ServerID(voter)) != nil {
			continue
		}
		wg.Go(func() {
			peer, err := t.peers.client(voter)
			if err != nil {
				return
			}
			resp, err := peer.Term(ctx, &clusterv1.TermRequest{})
			mu.Lock()
			defer mu.Unlock()
			if err == nil && (best == nil || isBetterTarget(resp, best)) {
				id, best = raft.ServerID(voter), resp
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
	if a.GetLeaving() != b.GetLeaving() {
		return b.GetLeaving()
	}
	return a.GetLastLog() > b.GetLastLog()
}

// transferFuture is a running transfer. It records the target as stalled if the transfer times out.
type transferFuture struct {
	raft.Future
	target raft.ServerID
	owner  *leadershipTransfer
}

func (f transferFuture) Error() error {
	err := f.Future.Error()
	if err != nil && strings.Contains(err.Error(), "leadership transfer timeout") { // Raft exports no error value for this
		f.owner.mu.Lock()
		defer f.owner.mu.Unlock()
		if f.owner.stalled == nil {
			f.owner.stalled = map[raft.ServerID]time.Time{}
		}
		maps.DeleteFunc(f.owner.stalled, func(_ raft.ServerID, at time.Time) bool { return time.Since(at) >= stalledTargetBackoff })
		f.owner.stalled[f.target] = time.Now()
	}
	return err
}

// failedFuture is a transfer that was not started.
type failedFuture struct{ err error }

func (f failedFuture) Error() error { return f.err }

// stepDown implements Node.StepDown.
func (t *leadershipTransfer) stepDown(ctx context.Context) error {
	voters := voters(t.raft.configuration())
	if len(voters) < 2 || !slices.Contains(voters, t.id) {
		return nil
	}
	for attempt := 0; ; attempt++ {
		_, err := t.runUntilNewLeader(ctx, func() raft.Future { return t.startToBest(ctx) })
		if err == nil {
			return nil
		}
		if _, tenure := t.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			return err
		}
	}
}

// runUntilNewLeader calls start until another node is the leader, and returns that node's ID. While there is no leader it
// waits, because this node may win the election.
func (t *leadershipTransfer) runUntilNewLeader(ctx context.Context, start func() raft.Future) (string, error) {
	for attempt := 0; ; attempt++ {
		term, isLeader := t.raft.isLeader()
		if !isLeader {
			id, tenure := t.leaders.Now()
			if id != "" && id != t.id {
				return id, nil
			}
			if !ledger.Pause(ctx, tenure, attempt) {
				return "", fmt.Errorf("transfer leadership: no other node became leader: %w", context.Cause(ctx))
			}
			continue
		}
		// Wait in a goroutine, because the future never completes if Raft shuts down, and blocks while the disk hangs.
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
		for reelected := false; !reelected; {
			id, tenure := t.leaders.Now()
			if id != t.id && id != "" {
				return id, nil
			}
			if !ledger.Pause(ctx, tenure, 0) {
				return "", fmt.Errorf("transfer leadership: %w", context.Cause(ctx))
			}
			current, isLeader := t.raft.isLeader()
			reelected = isLeader && current != term // the target failed, and this node was elected again
		}
	}
}

// transferOnLeader implements Node.Transfer on the leader.
func (t *leadershipTransfer) transferOnLeader(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	if t.term.opened.Load() == nil {
		return "", refusal.Unavailable("node %s is not the leader, or was only just elected", t.id)
	}
	reject := func(format string, args ...any) error {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, format, args...)
	}
	voting := voters(t.raft.configuration())
	if len(voting) < 2 && node == "" {
		return "", reject("node %s is the only voter: no other node can become leader", t.id)
	}
	start, to := func() raft.Future { return t.startToBest(ctx) }, ""
	if node != "" {
		id, err := t.roster.lookupID(node)
		switch {
		case err != nil:
			return "", err
		case id == t.id:
			return id, nil
		case !slices.Contains(voting, id):
			return "", reject("node %s is not a voter, so it cannot become leader", id)
		case slices.ContainsFunc(t.health.members(ctx, t.id), func(m Member) bool { return m.GetId() == id && m.lacksStore }):
			return "", reject("node %s cannot use the layer store, so it cannot become leader: see `pontoon status` on that node", id)
		}
		to, start = id, func() raft.Future { return t.startTo(raft.ServerID(id)) }
	}
	t.log.Info("transferring leadership", "to", node, "by", by.GetActor().GetName())
	return t.transferWith(ctx, to, start)
}

// transferWith transfers leadership to the voter to, or to any voter if to is empty. If this node loses leadership in
// another way meanwhile, the error is KIND_UNAVAILABLE, so that the caller retries with the new leader.
func (t *leadershipTransfer) transferWith(ctx context.Context, to string, start func() raft.Future) (string, error) {
	leader, err := t.runUntilNewLeader(ctx, start)
	_, isLeader := t.raft.isLeader()
	switch {
	case err == nil && (to == "" || leader == to):
		return leader, nil
	case err == nil:
		return "", refusal.Unavailable("leadership was lost to node %s before the transfer completed", leader)
	case isLeader:
		return "", meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE,
			"%v: the other node may be down or lagging; this node remains the leader", err)
	}
	return "", refusal.Unavailable("leadership was lost before the transfer completed: %v", err)
}
