package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// peers resolves the addresses of other nodes and provides clients for them. It is safe for concurrent use.
type peers struct {
	id     string
	cfg    *Config
	log    *slog.Logger
	dir    *directory
	raft   *raftHandle
	roster *roster
	// host is nil without a listener, and gossip is nil if gossip is disabled.
	host   *transport.Host
	gossip *gossip.Gossip
}

// client returns a client for another node, on the control connection.
func (p *peers) client(id string) (clusterv1.NodeServiceClient, error) {
	if p.host == nil {
		return nil, refusal.Unavailable("this node has no cluster listener, so it has no peers")
	}
	conn, err := p.host.Conn(id, transport.Control)
	if err != nil {
		return nil, err
	}
	return clusterv1.NewNodeServiceClient(conn), nil
}

// resolve returns a node's address. It tries gossip, then the address book, then the saved addresses, which are needed
// after a restart of the whole cluster.
func (p *peers) resolve(id string) (string, bool) {
	if p.gossip != nil {
		if a, ok := p.gossip.Resolve(id); ok {
			return a, true
		}
	}
	for _, m := range p.roster.nodes() {
		if m.GetId() == id && m.GetAddress() != "" {
			return m.GetAddress(), true
		}
	}
	a := p.dir.address(id)
	return a.Node, a.Node != ""
}

// joinList returns the addresses that gossip contacts: the configured ones and those of all known peers.
func (p *peers) joinList() []string {
	list := append(slices.Clone(p.cfg.Join), p.dir.gossipAddresses()...)
	for _, m := range p.roster.nodes() {
		if m.GetGossipAddress() != "" && m.GetId() != p.id {
			list = append(list, m.GetGossipAddress())
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// identity returns the cluster ID and incarnation that every RPC carries and checks.
func (p *peers) identity() (string, uint64) {
	ident := p.dir.currentIdentity()
	return ident.ClusterID, ident.Incarnation
}

// describe calls Describe on a node.
func (p *peers) describe(ctx context.Context, id string) (*clusterv1.DescribeResponse, error) {
	peer, err := p.client(id)
	if err != nil {
		return nil, err
	}
	return peer.Describe(ctx, &clusterv1.DescribeRequest{})
}

// describeAt calls Describe on whichever node listens at address.
func (p *peers) describeAt(ctx context.Context, address string) (*clusterv1.DescribeResponse, error) {
	if p.host == nil || address == "" {
		return nil, refusal.Unavailable("no peer address is known")
	}
	conn, err := p.host.Dial(address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // the connection was used for one read-only call
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return clusterv1.NewNodeServiceClient(conn).Describe(ctx, &clusterv1.DescribeRequest{})
}

// hasExited reports whether a node's host indicates that the node's process has exited.
func (p *peers) hasExited(ctx context.Context, id string) bool {
	return p.host != nil && p.host.Ended(ctx, id)
}

// isAt reports whether the node responds at address.
func (p *peers) isAt(ctx context.Context, id, address string) bool {
	d, err := p.describeAt(ctx, address)
	return err == nil && d.GetNode().GetId() == id
}

// watch saves the peers' addresses, so that the nodes find each other after a restart of the whole cluster.
func (p *peers) watch(ctx context.Context) error {
	if p.gossip == nil {
		return nil
	}
	tick := time.NewTicker(saveAddressesInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.gossip.Changed():
		case <-tick.C:
		}
		seen, clusterID := map[string]address{}, p.dir.currentIdentity().ClusterID
		for _, other := range p.gossip.Peers() {
			if clusterID != "" && other.ClusterID == clusterID && p.raft.isMember(other.ID) {
				seen[other.ID] = address{Node: other.NodeAddr, Gossip: other.GossipAddr.String()}
			}
		}
		if err := p.dir.saveAddresses(seen); err != nil {
			return fmt.Errorf("save addresses of peers: %w", err)
		}
	}
}

// returnCheckInterval is how often moved nodes are checked for a return to their previous address.
const returnCheckInterval = 5 * time.Second

// watchMoves detects nodes that restarted at a new address. Gossip keeps the old address until it declares the node dead
// there, which takes up to 30 s if another node now uses that address. Until then, no RPC would reach the node. A new
// address is accepted only if the node responds there and not at the old one. Gossip does not report a quick return to
// the old address, so watchMoves polls for that.
func (p *peers) watchMoves(ctx context.Context) error {
	if p.gossip == nil {
		return nil
	}
	tick := time.NewTicker(p.cfg.scaleInterval(returnCheckInterval))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case moved := <-p.gossip.Moves():
			p.acceptMove(ctx, moved)
		case <-tick.C:
			p.checkReturned(ctx)
		}
	}
}

func (p *peers) acceptMove(ctx context.Context, moved gossip.Peer) {
	known, _ := p.gossip.Resolve(moved.ID)
	// Check both addresses: gossip repeats outdated messages, and two copies of a data directory respond at both.
	if moved.NodeAddr == known || !p.isAt(ctx, moved.ID, moved.NodeAddr) || p.isAt(ctx, moved.ID, known) {
		return
	}
	p.gossip.Follow(moved.ID, moved.NodeAddr)
	p.log.Info("a node changed its address", "id", moved.ID, "from", known, "to", moved.NodeAddr)
}

func (p *peers) checkReturned(ctx context.Context) {
	for id, m := range p.gossip.Moved() {
		if !p.isAt(ctx, id, m.To) && p.isAt(ctx, id, m.From) {
			p.gossip.Unfollow(id, m)
			p.log.Info("a node returned to its previous address", "id", id, "from", m.To, "to", m.From)
		}
	}
}

// checkMayFollow rejects Raft RPCs to a sole voter. No other node can be its leader, unless this node runs on an old copy of its
// data directory. It has then committed its own entries, and its term must not depose the real leader.
func (p *peers) checkMayFollow() error {
	if isSoleVoter(p.raft.configuration(), p.id) {
		return errors.New("it is the only voter in its configuration")
	}
	return nil
}
