package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// peers are the other nodes: where they are, and how to call them. Safe for concurrent use.
type peers struct {
	id     string
	cfg    *Config
	log    *slog.Logger
	dir    *directory
	raft   *handle
	roster *roster
	// host is nil without a listener, gossip where the node takes no part in it.
	host   *transport.Host
	gossip *gossip.Gossip
}

// service is that of another node, on the control lane.
func (p *peers) service(id string) (clusterv1.NodeServiceClient, error) {
	if p.host == nil {
		return nil, refusal.Unavailable("this node has no cluster listener, so it has no peers")
	}
	conn, err := p.host.Conn(id, transport.Control)
	if err != nil {
		return nil, err
	}
	return clusterv1.NewNodeServiceClient(conn), nil
}

// resolve finds a node's address: gossip knows best, then the state's address
// book, then what was last seen, as after a full restart. The join list is gossip's to ask.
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

// joinList is whom gossip contacts: the configured, and all that were ever known.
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

// identity is what every call says and checks.
func (p *peers) identity() (string, uint64) {
	who := p.dir.who()
	return who.ClusterID, who.Incarnation
}

// describe asks a node who it is.
func (p *peers) describe(ctx context.Context, id string) (*clusterv1.DescribeResponse, error) {
	peer, err := p.service(id)
	if err != nil {
		return nil, err
	}
	return peer.Describe(ctx, &clusterv1.DescribeRequest{})
}

// describeAt asks whatever node is at an address who it is.
func (p *peers) describeAt(ctx context.Context, address string) (*clusterv1.DescribeResponse, error) {
	if p.host == nil || address == "" {
		return nil, refusal.Unavailable("no peer address is known")
	}
	conn, err := p.host.Dial(address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // it was only asked a question
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return clusterv1.NewNodeServiceClient(conn).Describe(ctx, &clusterv1.DescribeRequest{})
}

// gone says whether a node's process has ended, as far as its machine tells.
func (p *peers) gone(ctx context.Context, id string) bool {
	return p.host != nil && p.host.Ended(ctx, id)
}

// isAt says whether a node answers at an address.
func (p *peers) isAt(ctx context.Context, id, address string) bool {
	d, err := p.describeAt(ctx, address)
	return err == nil && d.GetNode().GetId() == id
}

// watch saves where peers are, so that a full restart finds them again.
func (p *peers) watch(ctx context.Context) error {
	if p.gossip == nil {
		return nil
	}
	tick := time.NewTicker(peersEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.gossip.Changed():
		case <-tick.C:
		}
		seen, own := map[string]address{}, p.dir.who().ClusterID
		for _, other := range p.gossip.Peers() {
			if own != "" && other.ClusterID == own && p.raft.configured(other.ID) {
				seen[other.ID] = address{Node: other.NodeAddr, Gossip: other.GossipAddr.String()}
			}
		}
		if err := p.dir.remember(seen); err != nil {
			return fmt.Errorf("save addresses of peers: %w", err)
		}
	}
}

// returnsEvery is how often it is looked whether a node that was followed has gone back.
const returnsEvery = 5 * time.Second

// watchMoves finds nodes that have come back under other addresses. Gossip holds on to the old one until it has found the node
// dead there, which takes up to half a minute when somebody else answers there now, such as the node it swapped addresses with.
// Until then no call would reach it. Believed is only an address at which the node itself answers while it does not at the old one.
// A node that goes back before gossip has noticed anything is no news to gossip, so that is looked for.
func (p *peers) watchMoves(ctx context.Context) error {
	if p.gossip == nil {
		return nil
	}
	tick := time.NewTicker(p.cfg.brisk(returnsEvery))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case moved := <-p.gossip.Moves():
			p.follow(ctx, moved)
		case <-tick.C:
			p.seekReturned(ctx)
		}
	}
}

func (p *peers) follow(ctx context.Context, moved gossip.Peer) {
	known, _ := p.gossip.Resolve(moved.ID)
	// Both: gossip repeats old news, and of two copies of a directory (twins) neither has moved.
	if moved.NodeAddr == known || !p.isAt(ctx, moved.ID, moved.NodeAddr) || p.isAt(ctx, moved.ID, known) {
		return
	}
	p.gossip.Follow(moved.ID, moved.NodeAddr)
	p.log.Info("a node changed its address", "id", moved.ID, "from", known, "to", moved.NodeAddr)
}

func (p *peers) seekReturned(ctx context.Context) {
	for id, m := range p.gossip.Moved() {
		if !p.isAt(ctx, id, m.To) && p.isAt(ctx, id, m.From) {
			p.gossip.Unfollow(id, m)
			p.log.Info("a node returned to its previous address", "id", id, "from", m.To, "to", m.From)
		}
	}
}
