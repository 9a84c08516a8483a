package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// dialTimeout is long enough for TCP to retransmit a lost SYN.
const dialTimeout = 2500 * time.Millisecond

// probeTCP opens a new connection to addr and returns why that failed, or "". Existing connections prove nothing, because
// they survive a new firewall rule until the next restart.
func probeTCP(ctx context.Context, addr string) string {
	conn, err := outbound.Dialer(dialTimeout).DialContext(ctx, "tcp", addr)
	var netErr net.Error
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
		return ""
	case errors.Is(err, syscall.ECONNREFUSED):
		return "TCP " + addr + " refuses connections"
	case errors.As(err, &netErr) && netErr.Timeout():
		return "TCP " + addr + " does not respond"
	}
	return oneLine(fmt.Sprintf("TCP %s cannot be reached (%v)", addr, err))
}

// peer is another node with its addresses.
type peer struct {
	id, name, rpcAddr string
	gossip            netip.AddrPort
	member            bool
}

// peers returns the other members or, if this node is not in a cluster yet, the nodes that gossip has discovered.
func (n *Node) peers(ctx context.Context) []peer {
	all := map[string]peer{}
	for _, m := range n.Cluster.Status(ctx).Members {
		at, _ := netip.ParseAddrPort(m.GetGossipAddress()) // the member may have no gossip address
		all[m.GetId()] = peer{m.GetId(), m.GetName(), m.GetAddress(), at, true}
	}
	if g, newcomer := n.Cluster.Gossip(), len(all) == 0; g != nil {
		for _, p := range g.Peers() { // gossip has newer addresses than the replicated state
			if known, member := all[p.ID]; member || newcomer {
				all[p.ID] = peer{p.ID, cmp.Or(known.name, p.Name), p.NodeAddr, p.GossipAddr, member}
			}
		}
	}
	delete(all, n.Cluster.ID())
	return slices.Collect(maps.Values(all))
}

func (n *Node) checkLinks(ctx context.Context) []*checkupv1.Link {
	return parallelMap(n.peers(ctx), func(p peer) *checkupv1.Link { return n.checkLink(ctx, p) })
}

// checkLink sends a request to a peer and probes its three ports. A peer that is not a member accepts no requests, so any
// open port counts as a response.
func (n *Node) checkLink(ctx context.Context, p peer) *checkupv1.Link {
	l, g := &checkupv1.Link{Id: p.id, Name: cmp.Or(p.name, p.id)}, n.Cluster.Gossip()
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.member {
		wg.Go(func() { l.Answers = n.peerResponds(ctx, p.id) })
	}
	var ports []func() string
	var replaced bool // another node has the address: gossip still lists a node after its data was wiped
	if p.rpcAddr != "" {
		ports = append(ports, func() string { return probeTCP(ctx, p.rpcAddr) })
	}
	if g != nil && p.gossip.IsValid() {
		ports = append(ports, func() string { return probeTCP(ctx, p.gossip.String()) }, func() string {
			responded := parallelMap([]string{p.id, ""}, func(id string) bool { return respondsToPing(g, id, p.gossip) })
			byPeer, byAnyNode := responded[0], responded[1]
			l.Gossips, replaced = byPeer, byAnyNode && !byPeer
			if byPeer || byAnyNode {
				return ""
			}
			return "UDP " + p.gossip.String() + " does not respond, or its responses are blocked"
		})
	}
	results := parallelMap(ports, func(try func() string) string { return try() })
	l.Closed = slices.DeleteFunc(results, func(s string) bool { return s == "" })
	if !p.member {
		l.Answers = !replaced && len(l.Closed) < len(ports)
	}
	return l
}

func (n *Node) peerResponds(ctx context.Context, id string) bool {
	other, err := n.dial(id)
	if err == nil {
		_, err = other.now(ctx)
	}
	return err == nil || isOldRelease(err)
}

func respondsToPing(g *gossip.Gossip, id string, at netip.AddrPort) bool {
	for range attempts {
		if g.Ping(id, at) == nil {
			return true
		}
	}
	return false
}

// diagnoseLinks reports which nodes cannot reach each other. It skips nodes that respond to no one, because
// diagnoseMembers reports each of them once as down.
func diagnoseLinks(all []memberResult) (out findings) {
	alive, links := map[string]bool{}, 0
	for _, result := range all {
		alive[result.member.GetId()] = alive[result.member.GetId()] || result.err == nil
		for _, l := range result.checkup.GetLinks() {
			alive[l.GetId()] = alive[l.GetId()] || l.GetAnswers() || l.GetGossips()
		}
	}
	for _, result := range all {
		for _, l := range result.checkup.GetLinks() {
			if !alive[l.GetId()] {
				continue
			}
			links++
			for _, closed := range l.GetClosed() {
				out = append(out, problem("network",
					"to %s: %s: open the port between these hosts, or correct that node's advertised address",
					l.GetName(), closed).forNode(memberName(result.member))...)
			}
			if len(l.GetClosed()) == 0 && !l.GetAnswers() {
				out = append(out, problem("network", "to %s: its ports are open, but requests get no response: "+
					"run `pontoon status` and `pontoon cluster trust` on this node",
					l.GetName()).forNode(memberName(result.member))...)
			}
		}
	}
	if links > 0 {
		out = append(out, ok("network", "all ports are open on the %d connections between running nodes", links)...)
	}
	return out
}
