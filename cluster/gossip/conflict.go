package gossip

import (
	"maps"

	"github.com/hashicorp/memberlist"
)

// NotifyConflict is called when one node ID is seen at two addresses. Either the node has just moved, or two nodes run on
// copies of one data directory.
func (d delegate) NotifyConflict(known, other *memberlist.Node) {
	if d.g.shouldLog(other.Name + " " + other.Address()) {
		d.g.cfg.Log.Warn("the same node id was seen at two addresses: the node has just moved, or its data directory was copied",
			"id", other.Name, "known", known.Address(), "other", other.Address())
	}
	p, err := d.g.parsePeer(other)
	if err != nil {
		return
	}
	if other.Name != d.g.cfg.NodeID {
		select {
		case d.g.moves <- p:
		default: // gossip will report it again
		}
		return
	}
	select {
	case d.g.duplicates <- p.NodeAddr:
	default: // a report is already pending
	}
}

// shouldLog reports whether key has not been logged yet, and records it. It returns false after maxLogged keys.
func (g *Gossip) shouldLog(key string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.logged[key] || len(g.logged) >= maxLogged {
		return false
	}
	g.logged[key] = true
	return true
}

// Move is a change of a node's address: gossip reports From, but the node responded at To.
type Move struct{ From, To string }

// Follow makes Resolve return addr for a node that responded there, until gossip has an update about that node.
func (g *Gossip) Follow(nodeID, addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p, ok := g.peers[nodeID]; ok {
		g.overrides[nodeID] = Move{From: p.NodeAddr, To: addr}
	}
}

// Unfollow undoes Follow, unless m has since been replaced by another move.
func (g *Gossip) Unfollow(nodeID string, m Move) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.overrides[nodeID] == m {
		delete(g.overrides, nodeID)
	}
}

// Moved returns the address overrides set by Follow, by node ID.
func (g *Gossip) Moved() map[string]Move {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.overrides)
}
