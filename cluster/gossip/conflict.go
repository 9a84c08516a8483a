package gossip

import (
	"maps"

	"github.com/hashicorp/memberlist"
)

// NotifyConflict hears of one id at two addresses: a node that has just moved,
// or two that run on copies of one data directory.
func (d delegate) NotifyConflict(known, other *memberlist.Node) {
	if d.g.tellOnce(other.Name + " " + other.Address()) {
		d.g.cfg.Log.Warn("the same node id was seen at two addresses: the node has just moved, or its data directory was copied",
			"id", other.Name, "known", known.Address(), "other", other.Address())
	}
	p, err := d.g.readPeer(other)
	if err != nil {
		return
	}
	if other.Name != d.g.cfg.NodeID {
		select {
		case d.g.moves <- p:
		default: // gossip says it again
		}
		return
	}
	select {
	case d.g.twins <- p.NodeAddr:
	default: // one is waiting already
	}
}

// tellOnce says whether the log lacks this yet.
func (g *Gossip) tellOnce(what string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told[what] || len(g.told) >= toldMost {
		return false
	}
	g.told[what] = true
	return true
}

// Move is that of a node: gossip has it at From, and it answered at To.
type Move struct{ From, To string }

// Follow gives an address for calls to a node that answered there, until gossip has news of that node itself.
func (g *Gossip) Follow(nodeID, addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p, ok := g.peers[nodeID]; ok {
		g.followed[nodeID] = Move{From: p.NodeAddr, To: addr}
	}
}

// Unfollow takes a move back, if it is still the last.
func (g *Gossip) Unfollow(nodeID string, m Move) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.followed[nodeID] == m {
		delete(g.followed, nodeID)
	}
}

// Moved are the nodes that are followed now.
func (g *Gossip) Moved() map[string]Move {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.followed)
}
