package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// membership is whether this node still belongs to its cluster, and how it leaves it.
type membership struct {
	id      string
	cfg     *Config
	dir     *directory
	raft    *handle
	roster  *roster
	leaders *ledger.Leaders
	// host and gossip are nil on a node without them.
	host    *transport.Host
	gossip  *gossip.Gossip
	peers   *peers
	term    *leaderTerm
	reading *reading
	removal *removal
	// leaving is set while leave is under way: then the end of the membership is no surprise.
	leaving atomic.Bool

	// heard is when there was a leader last, members are those of the last look. Both belong to watch.
	heard   time.Time
	members map[string]bool
}

const (
	// membersEvery is how often a node looks whether it, and those it knows, still belong.
	membersEvery = time.Second
	// leaderless is for how long a node has heard no leader before it asks around whether it was removed.
	leaderless = 2 * time.Second
	// proofTime is how long a leader tries to prove that it leads, for whoever asks with askTimeout.
	proofTime = time.Second
)

// ErrDeparted ends a node that is no member of its cluster any more.
var ErrDeparted = errors.New("this node is no longer a member of its cluster")

// Ways to end a membership, as node.json says them.
const (
	howLeft      = "left the cluster"
	howRemoved   = "was removed from the cluster"
	howRecovered = "was left behind when the cluster was recovered without it"
)

// departedError says what to do.
func departedError(node, cluster string, d *departed) error {
	return fmt.Errorf("%w: node %s of cluster %s %s at %s; to join again as a new node, empty the data directory",
		ErrDeparted, node, cluster, d.How, d.When.UTC().Format(time.RFC3339))
}

// leave is Node.Leave.
func (m *membership) leave(ctx context.Context, force bool, by *metav1.Envelope) error {
	m.leaving.Store(true)
	_, err := m.removal.remove(ctx, m.id, force, false, by)
	for attempt := 0; meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN && !m.wasRemoved(ctx); attempt++ {
		if _, tenure := m.leaders.Now(); !ledger.Pause(ctx, tenure, attempt) {
			break
		}
		_, err = m.removal.remove(ctx, m.id, force, false, by)
	}
	if err != nil {
		// The answer may have been lost, or the node removed by an earlier call.
		if !m.wasRemoved(ctx) {
			m.leaving.Store(false)
			return fmt.Errorf("leave the cluster: %w", err)
		}
	}
	return m.depart(howLeft)
}

// depart makes the end of the membership durable.
func (m *membership) depart(how string) error {
	_, err := m.dir.change(func(i *identity) bool {
		if i.Departed != nil {
			return false
		}
		i.Departed = &departed{How: how, When: time.Now()}
		return true
	})
	return err
}

// watch ends a node that is no member any more, and forgets the
// addresses of those that are none. A removed node hears from nobody: so it asks.
func (m *membership) watch(ctx context.Context) error {
	m.heard, m.members = time.Now(), map[string]bool{}
	return every(ctx, m.cfg.brisk(membersEvery), func(ctx context.Context) error {
		if m.dir.who().ClusterID == "" || m.leaving.Load() {
			return nil
		}
		if err := m.forgetOthers(); err != nil {
			return err
		}
		how := m.ended(ctx)
		if how == "" || ctx.Err() != nil || m.leaving.Load() {
			return nil // Leave marks the directory, and whoever called it ends the node
		}
		if err := m.depart(how); err != nil {
			return err
		}
		who := m.dir.who()
		return departedError(m.id, who.ClusterID, who.Departed)
	})
}

// forgetOthers closes what is open to nodes that were members at the last look.
func (m *membership) forgetOthers() error {
	now := map[string]bool{}
	for _, s := range m.raft.configuration().Servers {
		now[string(s.ID)] = true
	}
	for id := range m.members {
		if now[id] || id == m.id {
			continue
		}
		if m.host != nil {
			m.host.Forget(id)
		}
	}
	m.members = now
	return m.forgetAddresses(now)
}

// forgetAddresses drops those of who is no member, whenever it was removed: before this process
// began, between two looks, or while gossip still told of it.
func (m *membership) forgetAddresses(members map[string]bool) error {
	if leader, _ := m.leaders.Now(); leader == "" || !members[m.id] {
		return nil // this node may not know yet who the members are
	}
	for _, id := range m.dir.acquainted() {
		if members[id] {
			continue
		}
		if err := m.dir.forgetPeer(id); err != nil {
			return fmt.Errorf("remove the address of node %s: %w", id, err)
		}
	}
	return nil
}

// ended answers how this node's membership ended, or nothing.
func (m *membership) ended(ctx context.Context) string {
	if m.leftBehind(ctx) {
		return howRecovered
	}
	leader, _ := m.leaders.Now()
	known := len(m.raft.configuration().Servers) > 0
	if leader != "" && (m.raft.configured(m.id) || !known) {
		m.heard = time.Now()
		return ""
	}
	if known && !m.raft.configured(m.id) || time.Since(m.heard) > m.cfg.brisk(leaderless) {
		if m.wasRemoved(ctx) {
			return howRemoved
		}
	}
	return ""
}

// wasRemoved asks every node that may lead, all at once: one that swallows the question must not
// use up the time of the others. Only a leader's committed configuration counts: a
// member that lags, or a change that was never committed, must end nobody.
func (m *membership) wasRemoved(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var removed atomic.Bool
	var asking sync.WaitGroup
	for _, id := range m.acquaintances() {
		asking.Go(func() {
			peer, err := m.peers.service(id)
			if err != nil {
				return
			}
			if a, err := peer.Membership(ctx, &clusterv1.MembershipRequest{}); err == nil && a.GetRemoved() {
				removed.Store(true)
				cancel() // one is enough
			}
		})
	}
	asking.Wait()
	return removed.Load()
}

// acquaintances are the members that this node knows of, and who gossips to be of this cluster.
func (m *membership) acquaintances() []string {
	ids := map[string]bool{}
	for _, s := range m.raft.configuration().Servers {
		ids[string(s.ID)] = true
	}
	if m.gossip != nil {
		for _, p := range m.gossip.Peers() {
			if p.ClusterID == m.dir.who().ClusterID {
				ids[p.ID] = true
			}
		}
	}
	delete(ids, m.id)
	return slices.Sorted(maps.Keys(ids))
}

// leftBehind says whether this cluster lives on in a later incarnation: an operator
// recovered it without this node, which was taken for lost. Gossip suggests it, the node itself must say so.
func (m *membership) leftBehind(ctx context.Context) bool {
	if m.gossip == nil {
		return false
	}
	who := m.dir.who()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, p := range m.gossip.Peers() {
		if p.ClusterID != who.ClusterID || p.Incarnation <= who.Incarnation {
			continue
		}
		d, err := m.peers.describe(ctx, p.ID)
		if err == nil && d.GetClusterId() == who.ClusterID && d.GetIncarnation() > who.Incarnation {
			return true
		}
	}
	return false
}

// answer tells the caller, as the leader; a node that does not lead says nothing. Nor does one that cannot
// prove that it still leads: the caller may have joined under a leader that it has not heard of yet, and "removed" is for good.
func (m *membership) answer(ctx context.Context, caller string) *clusterv1.MembershipResponse {
	before, err := m.term.readIndex()
	if err != nil || !m.roster.expelled(caller) || m.reading.catchUp(ctx, proofTime, 0) != nil {
		return &clusterv1.MembershipResponse{}
	}
	after, err := m.term.readIndex()
	return &clusterv1.MembershipResponse{Removed: err == nil && after.Term == before.Term && m.roster.expelled(caller)}
}
