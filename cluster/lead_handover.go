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

// stuckFor is how long no leadership is handed to a voter whose log could not be completed in time: an append to it takes no longer.
const stuckFor = 6 * time.Second

// handover hands leadership to another voter. It remembers hand-overs that Raft gave up while it waited for the
// voter's log: Raft leaves a request with what copies the log there, which holds one. A second hand-over would wait
// until that is taken, for ever where leadership is lost first, and Raft then takes no writes in any later term of
// this node. Safe for concurrent use.
type handover struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	raft    *handle
	roster  *roster
	leaders *ledger.Leaders
	peers   *peers
	term    *leaderTerm
	// host is nil on a node without a listener.
	host *transport.Host

	mu    sync.Mutex // guards stuck
	stuck map[raft.ServerID]time.Time
}

// unfit says why a voter could not take over now: it could not a moment ago, or does not answer the heartbeats of this node.
// One whose disk hangs answers other calls only. Right after an election none has answered yet.
func (h *handover) unfit(id raft.ServerID) error {
	h.mu.Lock()
	since := time.Since(h.stuck[id])
	h.mu.Unlock()
	if since < stuckFor {
		return fmt.Errorf("a leadership transfer to node %s failed %v ago: its log is missing entries", id, since.Round(time.Millisecond))
	}
	term, _ := h.raft.leads()
	heard := h.host.Raft().Heard(term, string(id))
	if silent := time.Since(heard); !heard.IsZero() && silent > 2*h.cfg.scaled(raftTimeout) {
		return fmt.Errorf("node %s has not responded for %v", id, silent.Round(time.Millisecond))
	}
	return nil
}

// to hands leadership to a voter, unless it is known to be out of reach: Raft takes no writes until it has found that out.
func (h *handover) to(id raft.ServerID) raft.Future {
	if err := h.unfit(id); err != nil {
		return refused{err}
	}
	return handing{Future: h.raft.now().LeadershipTransferToServer(id, raft.ServerAddress(id)), to: id, by: h}
}

// toAblest hands leadership to the voter that could lead best.
func (h *handover) toAblest(ctx context.Context) raft.Future {
	id, _, err := h.ablest(ctx)
	if err != nil {
		return refused{err}
	}
	return h.to(id)
}

// ablest is the voter that lacks least of the log, of those that answer, with free space if any has: low says that none
// has. Raft would look at the log alone.
func (h *handover) ablest(ctx context.Context) (id raft.ServerID, low bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.scaled(raftTimeout)/2) // as long as it may take to hand over
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	var best *clusterv1.TermResponse
	for _, voter := range voters(h.raft.configuration()) {
		if voter == h.id || h.unfit(raft.ServerID(voter)) != nil {
			continue
		}
		asking.Go(func() {
			peer, err := h.peers.service(voter)
			if err != nil {
				return
			}
			a, err := peer.Term(ctx, &clusterv1.TermRequest{})
			mu.Lock()
			defer mu.Unlock()
			if err == nil && (best == nil || ableer(a, best)) {
				id, best = raft.ServerID(voter), a
			}
		})
	}
	asking.Wait()
	if best == nil {
		return "", false, errors.New("no voter that could become leader has responded")
	}
	return id, best.GetLowOnSpace(), nil
}

// ableer says whether a could lead better than b.
func ableer(a, b *clusterv1.TermResponse) bool {
	if a.GetLowOnSpace() != b.GetLowOnSpace() {
		return b.GetLowOnSpace()
	}
	return a.GetLastLog() > b.GetLastLog()
}

// handing is a hand-over under way.
type handing struct {
	raft.Future
	to raft.ServerID
	by *handover
}

func (h handing) Error() error {
	err := h.Future.Error()
	if err != nil && strings.Contains(err.Error(), "leadership transfer timeout") { // Raft has no value for it
		h.by.mu.Lock()
		defer h.by.mu.Unlock()
		if h.by.stuck == nil {
			h.by.stuck = map[raft.ServerID]time.Time{}
		}
		h.by.stuck[h.to] = time.Now()
	}
	return err
}

// refused is a hand-over that was not begun.
type refused struct{ err error }

func (r refused) Error() error { return r.err }

// stepDown is Node.StepDown.
func (h *handover) stepDown(ctx context.Context) error {
	voters := voters(h.raft.configuration())
	if len(voters) < 2 || !slices.Contains(voters, h.id) {
		return nil
	}
	for attempt := 0; ; attempt++ {
		_, err := h.over(ctx, func() raft.Future { return h.toAblest(ctx) })
		if err == nil {
			return nil
		}
		if _, tenure := h.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			return err
		}
	}
}

// over hands leadership over until another node leads, and answers which. While nobody leads it waits for who will:
// it may be this one.
func (h *handover) over(ctx context.Context, hand func() raft.Future) (string, error) {
	for attempt := 0; ; attempt++ {
		term, leads := h.raft.leads()
		if !leads {
			id, tenure := h.leaders.Now()
			if id != "" && id != h.id {
				return id, nil
			}
			if !ledger.Pause(ctx, tenure, attempt) {
				return "", fmt.Errorf("transfer leadership: no other node became leader: %w", context.Cause(ctx))
			}
			continue
		}
		// Raft forgets the request when it is shut down, and leaves it while its disk hangs.
		done := make(chan error, 1)
		go func() { done <- hand().Error() }()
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
			now, leads := h.raft.leads()
			again = leads && now != term // the other one failed, and this node was elected once more
		}
	}
}

// transfer is Node.Transfer on the leader.
func (h *handover) transfer(ctx context.Context, node string, by *metav1.Envelope) (string, error) {
	if h.term.opened.Load() == nil {
		return "", refusal.Unavailable("node %s is not the leader, or was only just elected", h.id)
	}
	refuse := func(format string, args ...any) error {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, format, args...)
	}
	voting := voters(h.raft.configuration())
	if len(voting) < 2 && node == "" {
		return "", refuse("node %s is the only voter: no other node can become leader", h.id)
	}
	hand, to := func() raft.Future { return h.toAblest(ctx) }, ""
	if node != "" {
		id, err := h.roster.named(node)
		switch {
		case err != nil:
			return "", err
		case id == h.id:
			return id, nil
		case !slices.Contains(voting, id):
			return "", refuse("node %s is not a voter, so it cannot become leader", id)
		}
		to, hand = id, func() raft.Future { return h.to(raft.ServerID(id)) }
	}
	h.log.Info("transferring leadership", "to", node, "by", by.GetActor().GetName())
	return h.transferBy(ctx, to, hand)
}

// transferBy hands leadership to a voter, or to anybody. Where this node loses its place by itself meanwhile, whoever leads
// then is to be asked.
func (h *handover) transferBy(ctx context.Context, to string, hand func() raft.Future) (string, error) {
	leader, err := h.over(ctx, hand)
	_, leads := h.raft.leads()
	switch {
	case err == nil && (to == "" || leader == to):
		return leader, nil
	case err == nil:
		return "", refusal.Unavailable("leadership was lost to node %s before the transfer completed", leader)
	case leads:
		return "", meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, "%v: the other node may be down or lagging; this node remains the leader", err)
	}
	return "", refusal.Unavailable("leadership was lost before the transfer completed: %v", err)
}
