package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// removal takes members out of the cluster, for good: when an operator says so, or the leader's duties.
type removal struct {
	id       string
	log      *slog.Logger
	raft     *handle
	applied  func() uint64
	roster   *roster
	health   *health
	calls    *leaderCalls
	term     *leaderTerm
	handover *handover
	ledger   meta.Ledger
	// changing has room for one judged change of the membership on the leader. A channel, since a change waits for the
	// network, and the simulation's time passes only while no goroutine waits for a mutex.
	changing chan struct{}
}

// alone waits until no other change of the membership is under way, and keeps others out until end.
func (r *removal) alone() (end func()) {
	r.changing <- struct{}{}
	return func() { <-r.changing }
}

// here is Node.Remove on the leader.
func (r *removal) here(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	if r.term.opened.Load() == nil {
		return "", refusal.Unavailable("node %s is not the leader, or was only just elected", r.id)
	}
	id, err := r.roster.named(node)
	if err != nil {
		return "", err
	}
	// One change at a time: each is judged by what the one before it left.
	defer r.alone()()
	spare, err := r.judge(ctx, r.raft.configuration().Servers, id, force)
	if err != nil || dryRun {
		return id, err
	}
	if id == r.id {
		// A leader does not remove itself: it would lead a cluster that it is not in until the entry is committed.
		if err := r.handover.stepDown(ctx); err != nil {
			return "", refusal.Unavailable("the leader cannot be removed until another node is the leader: %v", err)
		}
		return "", refusal.Unavailable("node %s transferred leadership so that it can be removed", r.id)
	}
	if spare != "" {
		if err := r.raft.now().AddVoter(raft.ServerID(spare), raft.ServerAddress(spare), 0, changeTime).Error(); err != nil {
			return "", refusal.Unavailable("node %s could not be promoted to replace voter %s: %v", spare, id, err)
		}
		r.log.Info("promoted a node to voter", "voter", spare, "instead_of", id)
	}
	if err := r.expel(ctx, id, by); err != nil {
		return "", err
	}
	r.log.Info("removed a member", "member", id, "by", by.GetActor().GetName(), "forced", force)
	return id, nil
}

// judge judges the removal, and answers a healthy member without a vote that should get that of the removed one first.
func (r *removal) judge(ctx context.Context, servers []raft.Server, id string, force bool) (spare string, err error) {
	answers := r.whoAnswers(ctx, servers)
	var left, healthy, all, up int
	voter := false
	for _, s := range servers {
		own, ok := string(s.ID) == id, answers[string(s.ID)]
		switch {
		case s.Suffrage != raft.Voter && !own && ok && spare == "":
			spare = string(s.ID)
		case s.Suffrage == raft.Voter:
			all, voter = all+1, voter || own
			if ok {
				up++
			}
			if !own {
				left++
				if ok {
					healthy++
				}
			}
		}
	}
	if !voter {
		return "", nil
	}
	if spare != "" {
		left, healthy = left+1, healthy+1
	}
	return spare, judgeRemoval(id, toleranceOf(up, all), left, healthy, force)
}

// toleranceOf is how many more of all voters may fail when so many are up; negative: too many have.
func toleranceOf(up, all int) int { return up - (all/2 + 1) }

// judgeRemoval refuses the removal of a voter that the cluster needs.
func judgeRemoval(id string, before, left, healthy int, force bool) error {
	after := toleranceOf(healthy, left)
	refuse := func(format string, args ...any) error {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, format, args...)
	}
	switch {
	case left == 0:
		return refuse("node %s is the last voter and cannot be removed; to shut the cluster down, stop its nodes", id)
	case after < 0 && !force:
		return refuse("without node %s only %d of %d voters are reachable, fewer than a majority: writes would stop; bring the others back first, or use --force", id, healthy, left)
	case before > 0 && after == 0 && !force:
		return refuse("without node %s the cluster tolerates no further voter failure (%d voters are left): add another node first, or use --force", id, left)
	}
	return nil
}

// whoAnswers asks all members for their health.
func (r *removal) whoAnswers(ctx context.Context, servers []raft.Server) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, askHealth)
	defer cancel()
	answers := make(map[string]bool, len(servers))
	own := r.applied()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, s := range servers {
		asking.Go(func() {
			h, err := r.health.of(ctx, string(s.ID))
			mu.Lock()
			defer mu.Unlock()
			answers[string(s.ID)] = err == nil && h.GetApplied()+caughtUp >= own
		})
	}
	asking.Wait()
	return answers
}

// remove is Node.Remove.
//
// A leader may lose its place while the removal is under way, and its answer with it. So the id is found first, and
// the leader asked again until one knows: that no member has the id is then what was wanted. Whoever says so
// has opened its term, so what earlier leaders began has either been committed or never will be.
func (r *removal) remove(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, verbTime)
	defer cancel()
	return r.removeBy(ctx, node, dryRun, func(node string, dryRun bool) (string, error) { return r.ask(ctx, node, force, dryRun, by) })
}

// removeBy is remove by what a leader answers.
func (r *removal) removeBy(ctx context.Context, node string, dryRun bool, ask func(node string, dryRun bool) (string, error)) (string, error) {
	id, err := r.calls.untilKnown(ctx, func() (string, error) { return ask(node, true) })
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return "", refusal.Unavailable("node %s was not removed because the safety check could not run: %v", node, err)
	case err != nil || dryRun:
		return id, err
	}
	_, err = r.calls.untilKnown(ctx, func() (string, error) { return ask(id, false) })
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNKNOWN:
		return id, nil
	case metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return "", refusal.UnknownOutcome("node %s may or may not have been removed: %v", id, err)
	}
	if err != nil {
		return "", err
	}
	return id, nil
}

// ask asks the leader, here or on another node.
func (r *removal) ask(ctx context.Context, node string, force, dryRun bool, by *metav1.Envelope) (string, error) {
	return asked(ctx, r.calls,
		func(ctx context.Context) (string, error) { return r.here(ctx, node, force, dryRun, by) },
		func(ctx context.Context, leader clusterv1.NodeServiceClient) (string, error) {
			a, err := leader.Remove(ctx, &clusterv1.RemoveRequest{Node: node, Force: force, DryRun: dryRun, Envelope: by})
			return a.GetId(), err
		})
}

// expel takes a member out of the configuration and the address book, in this
// order: a row without a member is swept up (bookkeeper), a member without a row would be nameless.
func (r *removal) expel(ctx context.Context, id string, by *metav1.Envelope) error {
	if err := r.raft.now().RemoveServer(raft.ServerID(id), 0, changeTime).Error(); err != nil {
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return refusal.Unavailable("node %s was not removed: %v", id, err)
		}
		return refusal.UnknownOutcome("node %s may or may not have been removed: %v", id, err)
	}
	// Connections stay for a moment: the removed one should hear of it (membership closes them).
	return r.strike(ctx, id, by)
}

// strike takes a row out of the address book.
func (r *removal) strike(ctx context.Context, id string, by *metav1.Envelope) error {
	_, err := r.ledger.Propose(ctx, &metav1.Command{Envelope: envelopeOf(by), Kind: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{Id: id}}})
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil // it never got so far as to be announced
	}
	if err != nil {
		return fmt.Errorf("remove the record of node %s: %w", id, err)
	}
	return nil
}

// envelopeOf is who asked, for a command of this node.
func envelopeOf(by *metav1.Envelope) *metav1.Envelope {
	return &metav1.Envelope{Actor: by.GetActor(), ClientAddress: by.GetClientAddress(), RequestId: by.GetRequestId(), NodeId: by.GetNodeId()}
}
