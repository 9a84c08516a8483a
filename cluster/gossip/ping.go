package gossip

import (
	"net"
	"net/netip"
)

// Ping sends a node one packet, and waits half a second for the answer. Gossip itself goes on over TCP where UDP is closed, so
// nothing else shows that. A node ignores a packet for another id; an empty id asks whichever node is there.
func (g *Gossip) Ping(nodeID string, at netip.AddrPort) error {
	_, err := g.list.Ping(nodeID, net.UDPAddrFromAddrPort(at))
	return err
}
