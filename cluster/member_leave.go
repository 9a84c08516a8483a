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

// membership detects that this node was removed from its cluster, and implements leaving.
type membership struct {
	id      string
	cfg     *Config
	dir     *directory
	raft    *raftHandle
	roster  *roster
	leaders *ledger.Leaders
	// host and gossip are nil if they are not configured.
	host    *transport.Host
	gossip  *gossip.Gossip
	peers   *peers
	term    *leaderTerm
	reader  *stateReader
	removal *removal
	// comparing is peerReport.Comparing.
	comparing *atomic.Bool
	// leaving is set during leave, when the removal is expected.
	leaving atomic.Bool

	// began is when the process opened the node.
	began time.Time

	// leaderSeen is when a leader was last known, and members are the members at the last check. Only watch accesses
	// them.
	leaderSeen time.Time
	members    map[string]bool
}

const (
	// membershipInterval is how often a node checks its own and its peers' membership.
	membershipInterval = time.Second
	// leaderlessTimeout is how long a node has no leader before it asks its peers whether it was removed.
	leaderlessTimeout = 2 * time.Second
	// confirmTimeout is how long a leader tries to confirm its leadership for a Membership request. It is below
	// rpcTimeout, so that the response arrives before the caller times out.
	confirmTimeout = time.Second
)

// ErrDeparted stops a node that is no longer a member of its cluster.
var ErrDeparted = errors.New("this node is no longer a member of its cluster")

// The values of departure.How. They are stored in node.json.
const (
	departedLeft     = "left the cluster"
	departedRemoved  = "was removed from the cluster"
	departedRecovery = "was left behind when the cluster was recovered without it"
	// departedForGuest is never stored.
	departedForGuest = departedRecovery + " (if that is a drill, stop the drill and start this node again)"
)

// departedError returns an ErrDeparted error with advice for the operator.
func departedError(node, cluster string, d *departure) error {
	return fmt.Errorf("%w: node %s of cluster %s %s at %s; to join again as a new node, empty the data directory",
		ErrDeparted, node, cluster, d.How, d.When.UTC().Format(time.RFC3339))
}

// leave implements Node.Leave. It retries the removal while its outcome is unknown.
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
		// The response may have been lost, or an earlier call may have removed the node.
		if !m.wasRemoved(ctx) {
			m.leaving.Store(false)
			return fmt.Errorf("leave the cluster: %w", err)
		}
	}
	return m.recordDeparture(departedLeft)
}

// recordDeparture records durably that the membership has ended.
func (m *membership) recordDeparture(how string) error {
	_, err := m.dir.updateIdentity(func(i *identity) bool {
		if i.Departed != nil {
			return false
		}
		i.Departed = &departure{How: how, When: time.Now()}
		return true
	})
	return err
}

// watch stops this node if it is no longer a member, and drops the addresses of former members. The leader does not
// contact a removed node, so the node has to ask.
func (m *membership) watch(ctx context.Context) error {
	m.leaderSeen, m.members = time.Now(), map[string]bool{}
	return every(ctx, m.cfg.scaleInterval(membershipInterval), func(ctx context.Context) error {
		if m.dir.currentIdentity().ClusterID == "" || m.leaving.Load() {
			return nil
		}
		if err := m.forgetRemovedPeers(); err != nil {
			return err
		}
		how := m.departureReason(ctx)
		if how == "" || ctx.Err() != nil || m.leaving.Load() {
			return nil // if the node is leaving, leave records the departure and the caller of Leave stops the node
		}
		ident := m.dir.currentIdentity()
		if how == departedForGuest {
			return departedError(m.id, ident.ClusterID, &departure{How: how, When: time.Now()})
		}
		if err := m.recordDeparture(how); err != nil {
			return err
		}
		ident = m.dir.currentIdentity()
		return departedError(m.id, ident.ClusterID, ident.Departed)
	})
}

// forgetRemovedPeers closes the connections to nodes that were removed since the last check, and drops their addresses.
func (m *membership) forgetRemovedPeers() error {
	current := map[string]bool{}
	for _, s := range m.raft.configuration().Servers {
		current[string(s.ID)] = true
	}
	for id := range m.members {
		if current[id] || id == m.id {
			continue
		}
		if m.host != nil {
			m.host.Forget(id)
		}
	}
	m.members = current
	return m.forgetAddresses(current)
}

// forgetAddresses drops the saved addresses of all non-members, including those that were removed before this process
// started or are still visible in gossip.
func (m *membership) forgetAddresses(members map[string]bool) error {
	if leader, _ := m.leaders.Now(); leader == "" || !members[m.id] {
		return nil // this node may not know the members yet
	}
	for _, id := range m.dir.peerIDs() {
		if members[id] {
			continue
		}
		if err := m.dir.forgetPeer(id); err != nil {
			return fmt.Errorf("remove the address of node %s: %w", id, err)
		}
	}
	return nil
}

// departureReason returns how this node's membership ended, or "" if it is not known to have ended.
func (m *membership) departureReason(ctx context.Context) string {
	switch recovered := m.findRecovered(ctx); {
	case recovered == nil:
	case !recovered.GetGuest():
		return departedRecovery
	case !m.ranBefore(ctx, min(time.Duration(recovered.GetUptime()), establishedAfter)):
		return departedForGuest
	}
	leader, _ := m.leaders.Now()
	known := len(m.raft.configuration().Servers) > 0
	if leader != "" && (m.raft.isMember(m.id) || !known) {
		m.leaderSeen = time.Now()
		return ""
	}
	removed := known && !m.raft.isMember(m.id)
	if removed || time.Since(m.leaderSeen) > m.cfg.scaleInterval(leaderlessTimeout) {
		if m.wasRemoved(ctx) {
			return departedRemoved
		}
	}
	return ""
}

// wasRemoved asks all possible leaders whether this node was removed. It asks concurrently, so that a hanging peer cannot
// use up the timeout. Only a leader's committed configuration counts: a lagging member or an uncommitted change must not
// stop a node.
func (m *membership) wasRemoved(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var removed atomic.Bool
	var wg sync.WaitGroup
	for _, id := range m.knownPeers() {
		wg.Go(func() {
			peer, err := m.peers.client(id)
			if err != nil {
				return
			}
			if a, err := peer.Membership(ctx, &clusterv1.MembershipRequest{}); err == nil && a.GetRemoved() {
				removed.Store(true)
				cancel() // one confirmation is enough
			}
		})
	}
	wg.Wait()
	return removed.Load()
}

// knownPeers returns the other members, and the nodes whose gossip names this cluster.
func (m *membership) knownPeers() []string {
	ids := map[string]bool{}
	for _, s := range m.raft.configuration().Servers {
		ids[string(s.ID)] = true
	}
	if m.gossip != nil {
		for _, p := range m.gossip.Peers() {
			if p.ClusterID == m.dir.currentIdentity().ClusterID {
				ids[p.ID] = true
			}
		}
	}
	delete(ids, m.id)
	return slices.Sorted(maps.Keys(ids))
}

// findRecovered returns a node of a later incarnation, which an operator has recovered without this node, or nil.
// Gossip is only a hint, so the peer must confirm it by RPC.
func (m *membership) findRecovered(ctx context.Context) *clusterv1.DescribeResponse {
	if m.gossip == nil {
		return nil
	}
	ident := m.dir.currentIdentity()
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	for _, p := range m.gossip.Peers() {
		if p.ClusterID != ident.ClusterID || p.Incarnation <= ident.Incarnation {
			continue
		}
		d, err := m.peers.describe(ctx, p.ID)
		if err == nil && d.GetClusterId() == ident.ClusterID && d.GetIncarnation() > ident.Incarnation {
			return d
		}
	}
	return nil
}

// establishedAfter is the uptime by which a node that returned after a recovery would have stopped.
const establishedAfter = time.Minute

// ranBefore reports whether this node, or a peer of its incarnation, has been running for longer than uptime. A recovery that
// began next to such a node is a drill until an operator resumes it.
func (m *membership) ranBefore(ctx context.Context, uptime time.Duration) bool {
	ident := m.dir.currentIdentity()
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return time.Since(m.began) > uptime || slices.ContainsFunc(m.gossip.Peers(), func(p gossip.Peer) bool {
		if p.ClusterID != ident.ClusterID || p.Incarnation != ident.Incarnation {
			return false
		}
		d, err := m.peers.describe(ctx, p.ID)
		return err == nil && time.Duration(d.GetUptime()) > uptime
	})
}

// checkRemoved handles the Membership request that wasRemoved sends from the node caller.
// Only a leader that confirms its leadership reports a removal: the caller may have joined under a newer leader, and a
// reported removal is final.
func (m *membership) checkRemoved(ctx context.Context, caller string) *clusterv1.MembershipResponse {
	if m.comparing.Load() || m.roster.isOutdated() { // The caller may be a member in a newer state.
		return &clusterv1.MembershipResponse{}
	}
	before, err := m.term.readIndex()
	if err != nil || !m.roster.isRemoved(caller) || m.reader.catchUp(ctx, confirmTimeout, 0) != nil {
		return &clusterv1.MembershipResponse{}
	}
	after, err := m.term.readIndex()
	return &clusterv1.MembershipResponse{Removed: err == nil && after.Term == before.Term && m.roster.isRemoved(caller)}
}
