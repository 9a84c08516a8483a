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

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// knockTime lets TCP repeat a first packet that was lost.
const knockTime = 2500 * time.Millisecond

// knock makes a new connection, and says what is in its way; empty: nothing. Connections that stand outlive a new rule of a
// firewall, until the next restart.
func knock(ctx context.Context, addr string) string {
	conn, err := (&net.Dialer{Timeout: knockTime}).DialContext(ctx, "tcp", addr)
	var late net.Error
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
		return ""
	case errors.Is(err, syscall.ECONNREFUSED):
		return "TCP " + addr + " refuses connections"
	case errors.As(err, &late) && late.Timeout():
		return "TCP " + addr + " does not respond"
	}
	return oneLine(fmt.Sprintf("TCP %s cannot be reached (%v)", addr, err))
}

// peer is another node and its ports.
type peer struct {
	id, name, calls string
	gossip          netip.AddrPort
	member          bool
}

// peers are the other members or, for a node that is in no cluster yet, those in sight.
func (n *Node) peers(ctx context.Context) []peer {
	all := map[string]peer{}
	for _, m := range n.Cluster.Status(ctx).Members {
		at, _ := netip.ParseAddrPort(m.GetGossipAddress()) // it may have none
		all[m.GetId()] = peer{m.GetId(), m.GetName(), m.GetAddress(), at, true}
	}
	if g, newcomer := n.Cluster.Gossip(), len(all) == 0; g != nil {
		for _, p := range g.Peers() { // gossip has newer addresses than the state
			if known, member := all[p.ID]; member || newcomer {
				all[p.ID] = peer{p.ID, cmp.Or(known.name, p.Name), p.NodeAddr, p.GossipAddr, member}
			}
		}
	}
	delete(all, n.Cluster.ID())
	return slices.Collect(maps.Values(all))
}

func (n *Node) links(ctx context.Context) []*checkupv1.Link {
	return each(n.peers(ctx), func(p peer) *checkupv1.Link { return n.link(ctx, p) })
}

// link tries a call to a peer, and its three ports. One that is no member takes no calls, so any open port counts as its answer.
func (n *Node) link(ctx context.Context, p peer) *checkupv1.Link {
	l, g := &checkupv1.Link{Id: p.id, Name: cmp.Or(p.name, p.id)}, n.Cluster.Gossip()
	var calling sync.WaitGroup
	defer calling.Wait()
	if p.member {
		calling.Go(func() { l.Answers = n.answers(ctx, p.id) })
	}
	var ports []func() string
	var replaced bool // another node has its address: gossip lists a node for a while after it was emptied
	if p.calls != "" {
		ports = append(ports, func() string { return knock(ctx, p.calls) })
	}
	if g != nil && p.gossip.IsValid() {
		ports = append(ports, func() string { return knock(ctx, p.gossip.String()) }, func() string {
			answered := each([]string{p.id, ""}, func(id string) bool { return pings(g, id, p.gossip) })
			itself, anybody := answered[0], answered[1]
			if l.Gossips, replaced = itself, anybody && !itself; itself || anybody {
				return ""
			}
			return "UDP " + p.gossip.String() + " does not respond, or its responses are blocked"
		})
	}
	l.Closed = slices.DeleteFunc(each(ports, func(try func() string) string { return try() }), func(s string) bool { return s == "" })
	if !p.member {
		l.Answers = !replaced && len(l.Closed) < len(ports)
	}
	return l
}

func (n *Node) answers(ctx context.Context, id string) bool {
	other, err := n.dial(id)
	if err == nil {
		_, err = other.now(ctx)
	}
	return err == nil || earlier(err)
}

func pings(g *gossip.Gossip, id string, at netip.AddrPort) bool {
	for range tries {
		if g.Ping(id, at) == nil {
			return true
		}
	}
	return false
}

// judgeLinks tells which node does not reach which. Of a node that shows no life to anybody it is said once that it is down.
func judgeLinks(all []examined) (out findings) {
	alive, links := map[string]bool{}, 0
	for _, e := range all {
		alive[e.member.GetId()] = alive[e.member.GetId()] || e.err == nil
		for _, l := range e.checkup.GetLinks() {
			alive[l.GetId()] = alive[l.GetId()] || l.GetAnswers() || l.GetGossips()
		}
	}
	for _, e := range all {
		for _, l := range e.checkup.GetLinks() {
			if !alive[l.GetId()] {
				continue
			}
			links++
			for _, closed := range l.GetClosed() {
				out = append(out, problem("network", "to %s: %s: open the port between these hosts, or correct that node's advertised address",
					l.GetName(), closed).of(nameOf(e.member))...)
			}
			if len(l.GetClosed()) == 0 && !l.GetAnswers() {
				out = append(out, problem("network", "to %s: its ports are open, but requests get no response: "+
					"run `pontoon status` and `pontoon cluster trust` on this node",
					l.GetName()).of(nameOf(e.member))...)
			}
		}
	}
	if links > 0 {
		out = append(out, ok("network", "all ports are open on the %d connections between running nodes", links)...)
	}
	return out
}
