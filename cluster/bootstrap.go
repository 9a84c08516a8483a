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

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// bootstrapper makes a new node a member. It joins a discovered cluster, or bootstraps a cluster with other new nodes.
type bootstrapper struct {
	id           string
	cfg          *Config
	log          *slog.Logger
	dir          *directory
	raft         *raftHandle
	peers        *peers
	gossip       *gossip.Gossip
	advertise    string
	registration *registration
	phase        *phase
}

const (
	// bootstrapInterval is how often a node without a cluster tries to join or bootstrap one.
	bootstrapInterval = 500 * time.Millisecond
	// rpcTimeout limits one request to another node.
	rpcTimeout = 2 * time.Second
)

// startOverAdvice is the advice for a node that pledged and then disappeared. Pledges do not expire.
const startOverAdvice = "; if that node has exited, see its log; " +
	"if it will never return, stop all nodes that agreed to form a cluster with it, " +
	"empty their data directories (they hold no data yet) and start again"

// errRefused marks errors that stop the node because only an operator can resolve them.
var errRefused = errors.New("refused")

// run makes the node a member of a cluster, and then keeps its address book row current.
//
//	no cluster ─► cluster discovered: Join ───────────────────────────────────────┐
//	          └─► none: pledge ─► founder: all pledged ─► claim store ─► bootstrap ─► member ─► announce
func (b *bootstrapper) run(ctx context.Context) error {
	for b.dir.currentIdentity().ClusterID == "" {
		if err := b.attempt(ctx); ctx.Err() != nil {
			return nil
		} else if errors.Is(err, errRefused) {
			return err
		} else if err != nil {
			b.reportWaiting(ctx, err)
		}
		if !b.cfg.waitInterval(ctx, bootstrapInterval) {
			return nil
		}
	}
	if err := b.dir.clearFirstNode(); err != nil {
		return err
	}
	b.phase.set("waiting for the first read index")
	b.registration.updateGossip()
	return b.registration.announce(ctx)
}

// reportWaiting logs each new reason for waiting. A store failure is a warning, because starting other nodes does not fix
// it.
func (b *bootstrapper) reportWaiting(ctx context.Context, err error) {
	reason, level := err.Error(), slog.LevelInfo
	if errors.Is(err, errClaim) {
		level = slog.LevelWarn
	}
	if b.phase.get() != reason {
		b.phase.set(reason)
		b.log.Log(ctx, level, "not in a cluster yet", "reason", reason)
	}
}

// attempt tries once to join or bootstrap a cluster. The error describes what the node is waiting for.
func (b *bootstrapper) attempt(ctx context.Context) error {
	expect, err := b.cfg.expectedNodes(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	if newCluster := b.dir.currentIdentity().Founding; newCluster != nil {
		return b.bootstrap(ctx, *newCluster)
	}
	discovered, err := b.describePeers(ctx)
	if err != nil {
		return err
	}
	joined, err := b.tryJoin(ctx, discovered)
	if joined || err != nil {
		return err
	}
	if b.dir.isFirstNode() {
		expect = 1
	}
	return b.negotiate(ctx, expect, discovered)
}

// describePeers calls Describe on every node that gossip has discovered.
func (b *bootstrapper) describePeers(ctx context.Context) (map[string]*clusterv1.DescribeResponse, error) {
	if b.gossip == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	discovered, silent := map[string]*clusterv1.DescribeResponse{}, map[string]string{}
	peers := b.gossip.Peers()
	for _, p := range peers {
		wg.Go(func() {
			d, err := b.peers.describe(ctx, p.ID)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[p.ID] = p.ClusterID
				b.log.Debug("a discovered node is not responding", "peer", p.ID, "address", p.NodeAddr, "error", err)
				return
			}
			discovered[p.ID] = d
		})
	}
	wg.Wait()
	// A node that does not respond may belong to a cluster, so this node must neither bootstrap nor choose a cluster yet.
	// The exception is a node whose gossip names a cluster that a responding node also belongs to.
	for _, s := range discovered {
		maps.DeleteFunc(silent, func(_, cluster string) bool { return cluster != "" && cluster == s.GetClusterId() })
	}
	if len(silent) > 0 {
		reason := "it was discovered by gossip, but its node address does not respond"
		// Containers on different hosts often have the same address, each in its own network.
		if slices.ContainsFunc(peers, func(p gossip.Peer) bool { _, is := silent[p.ID]; return is && p.NodeAddr == b.advertise }) {
			reason = "it advertises " + b.advertise + ", the same address as this node: " +
				"set cluster.advertise on each node to the address where the others reach it"
		}
		return nil, fmt.Errorf("waiting for %s to respond: %s", strings.Join(slices.Sorted(maps.Keys(silent)), ", "), reason)
	}
	return discovered, nil
}

// tryJoin joins a discovered cluster, if there is one. Joining always takes precedence over bootstrapping.
func (b *bootstrapper) tryJoin(ctx context.Context, discovered map[string]*clusterv1.DescribeResponse) (bool, error) {
	members := map[string][]string{}
	for id, s := range discovered {
		if c := s.GetClusterId(); c != "" {
			members[c] = append(members[c], id)
		}
	}
	ids := slices.Sorted(maps.Keys(members))
	switch {
	case len(ids) == 0:
		return false, nil
	case b.cfg.ClusterID != "" && members[b.cfg.ClusterID] == nil:
		return false, fmt.Errorf("ClusterID is %s, but only %s was discovered: check cluster.id",
			b.cfg.ClusterID, strings.Join(ids, " and "))
	case b.cfg.ClusterID != "":
		return true, b.join(ctx, members[b.cfg.ClusterID])
	case len(ids) > 1: // for example, an old cluster and one restored from its backup
		return false, fmt.Errorf("discovered %d clusters, %s: set cluster.id to the cluster to join", len(ids), strings.Join(ids, " and "))
	}
	return true, b.join(ctx, members[ids[0]])
}

// join sends Join to the members in turn, and follows redirects to the leader.
func (b *bootstrapper) join(ctx context.Context, members []string) error {
	slices.Sort(members)
	err := error(errors.New("no member of the cluster responded"))
	for attempts := 0; len(members) > 0 && attempts < 2*maxExpect; attempts++ {
		var resp *clusterv1.JoinResponse
		if resp, err = b.sendJoin(ctx, members[0]); err != nil {
			if refusal.Is(err) && !refusal.IsUnavailable(err) && meta.KindOf(err) != metav1.Kind_KIND_OUTCOME_UNKNOWN {
				return fmt.Errorf("join cluster: %w by node %s: %w", errRefused, members[0], err)
			}
			members = members[1:]
			continue
		}
		if resp.GetAdmitted() {
			return b.saveMembership(resp)
		}
		members = members[1:]
		if leader := resp.GetLeaderId(); leader != "" {
			members = append([]string{leader}, members...)
		}
		err = errors.New("the cluster has no leader; if this persists, bring a majority of its voters back")
	}
	return fmt.Errorf("join cluster: %w", err)
}

func (b *bootstrapper) sendJoin(ctx context.Context, id string) (*clusterv1.JoinResponse, error) {
	peer, err := b.peers.client(id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*rpcTimeout)
	defer cancel()
	req := &clusterv1.JoinRequest{Node: b.registration.row(), ClusterId: b.cfg.ClusterID, PrivateStore: b.cfg.PrivateStore}
	resp, err := peer.Join(ctx, req)
	return resp, refusal.FromStatus(err)
}

// saveMembership records the cluster durably. From then on, the leader's RPCs are accepted.
func (b *bootstrapper) saveMembership(resp *clusterv1.JoinResponse) error {
	addresses := map[string]address{}
	for _, m := range resp.GetNodes() {
		addresses[m.GetId()] = address{Node: m.GetAddress(), Gossip: m.GetGossipAddress()}
	}
	if err := b.dir.saveAddresses(addresses); err != nil {
		return err
	}
	_, err := b.dir.updateIdentity(func(i *identity) bool {
		i.ClusterID, i.Incarnation = resp.GetClusterId(), resp.GetIncarnation()
		return true
	})
	if err == nil {
		b.log.Info("joined a cluster", "cluster", resp.GetClusterId())
	}
	return err
}

// negotiate updates this node's pledge. If this node is the founder and all members agree, it bootstraps the cluster.
func (b *bootstrapper) negotiate(ctx context.Context, expect int, discovered map[string]*clusterv1.DescribeResponse) error {
	if b.cfg.ClusterID != "" { // a new cluster would have another ID
		return fmt.Errorf("waiting for a node of cluster %s (cluster.id)", b.cfg.ClusterID)
	}
	pledges := map[string]*pledge{}
	for id, s := range discovered {
		pledges[id] = pledgeOf(s.GetPledge())
	}
	ident, err := b.dir.updateIdentity(func(i *identity) bool {
		next := choosePledge(b.id, expect, i.Pledge, pledges)
		if i.Founding != nil || i.ClusterID != "" || next == nil || next.equal(i.Pledge) {
			return false
		}
		i.Pledge = next
		return true
	})
	switch {
	case err != nil:
		return err
	case ident.Pledge == nil:
		return fmt.Errorf("waiting for %d nodes to form a cluster, %d discovered%s", expect, len(discovered)+1, b.describeAbsent())
	case ident.Pledge.Founder != b.id && discovered[ident.Pledge.Founder] == nil:
		return fmt.Errorf("waiting for node %s, which is unreachable, to bootstrap the cluster of %s%s",
			ident.Pledge.Founder, strings.Join(ident.Pledge.Members, ", "), startOverAdvice)
	case ident.Pledge.Founder != b.id:
		return fmt.Errorf("waiting for node %s to bootstrap the cluster of %s",
			ident.Pledge.Founder, strings.Join(ident.Pledge.Members, ", "))
	case len(ident.Pledge.Members) != expect:
		return fmt.Errorf("this node agreed to form a cluster of %d nodes, but cluster.expect is now %d: "+
			"empty the data directory to start over", len(ident.Pledge.Members), expect)
	}
	if err := b.confirmPledges(ctx, ident.Pledge); err != nil {
		return err
	}
	ident, err = b.dir.updateIdentity(func(i *identity) bool {
		if i.Founding != nil || !i.Pledge.equal(ident.Pledge) {
			return false
		}
		i.Founding = &founding{ClusterID: randomID(), Epoch: randomID()[:12]}
		return true
	})
	if err != nil || ident.Founding == nil {
		return err
	}
	return b.bootstrap(ctx, *ident.Founding)
}

// describeAbsent lists the join addresses that gossip has not reached, with the reasons.
func (b *bootstrapper) describeAbsent() string {
	if b.gossip == nil {
		return ""
	}
	absent := b.gossip.Absent()
	if len(absent) == 0 {
		return ""
	}
	return ": " + strings.Join(absent[:min(len(absent), maxExpect)], "; ")
}

// confirmPledges verifies that every member has durably made the pledge p.
func (b *bootstrapper) confirmPledges(ctx context.Context, p *pledge) error {
	for _, id := range p.Members {
		if id == b.id {
			continue
		}
		peer, err := b.peers.client(id)
		if err != nil {
			return err
		}
		callCtx, cancel := context.WithTimeout(ctx, rpcTimeout)
		resp, err := peer.Pledge(callCtx, &clusterv1.PledgeRequest{Pledge: p.proto()})
		cancel()
		if err != nil {
			return fmt.Errorf("waiting for node %s to agree to form the cluster: %w%s", id, refusal.FromStatus(err), startOverAdvice)
		}
		if !resp.GetAgreed() {
			return fmt.Errorf("waiting for node %s to agree to the members %s; it has agreed to %q",
				id, strings.Join(p.Members, ", "), resp.GetPledge().GetMembers())
		}
	}
	return nil
}

// bootstrap claims the store and bootstraps Raft with this node as the only voter. Every step is idempotent.
func (b *bootstrapper) bootstrap(ctx context.Context, newCluster founding) error {
	if err := b.claimStore(ctx, newCluster); errors.Is(err, errRefused) {
		return errors.Join(err, b.abandonBootstrap())
	} else if err != nil {
		return err
	}
	err := b.raft.current().BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(b.id), Address: raft.ServerAddress(b.id),
	}}}).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // already bootstrapped before a crash
		return fmt.Errorf("bootstrap: %w", err)
	}
	_, err = b.dir.updateIdentity(func(i *identity) bool {
		i.ClusterID, i.Incarnation = newCluster.ClusterID, 1
		return true
	})
	if err == nil {
		b.log.Info("bootstrapped a new cluster", "cluster", newCluster.ClusterID, "epoch", newCluster.Epoch)
	}
	return err
}

// abandonBootstrap forgets a new cluster whose store has another owner, so that the next start looks for a cluster to join.
// This is safe while the Raft log is empty, because no other node knows the new cluster's ID.
func (b *bootstrapper) abandonBootstrap() error {
	if b.raft.current().LastIndex() > 0 {
		return nil
	}
	_, err := b.dir.updateIdentity(func(i *identity) bool {
		i.Founding = nil
		return true
	})
	return err
}

// claimStore writes the ownership marker. If another cluster owns the store, the error stops the node.
func (b *bootstrapper) claimStore(ctx context.Context, newCluster founding) error {
	if b.cfg.Mark == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	owner, epoch, err := b.cfg.Mark.Owner(ctx)
	if err == nil && owner == "" {
		claimErr := b.cfg.Mark.Claim(ctx, newCluster.ClusterID, newCluster.Epoch)
		if claimErr == nil {
			return nil
		}
		if owner, epoch, err = b.cfg.Mark.Owner(ctx); err == nil && owner == "" {
			err = claimErr
		}
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errClaim, err)
	case owner != newCluster.ClusterID:
		return otherOwnerError(owner, epoch)
	}
	return nil
}

// errClaim marks failures to read or write the ownership marker.
var errClaim = errors.New("claim the store for the new cluster")

// claimTimeout limits one attempt to read and write the ownership marker.
const claimTimeout = 30 * time.Second
