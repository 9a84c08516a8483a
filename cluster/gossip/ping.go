package gossip

import (
	"net"
	"net/netip"
)

// Ping sends one UDP packet to a node and waits half a second for the response. It is the only way to detect blocked UDP,
// because gossip falls back to TCP. A node ignores packets for another ID; an empty ID addresses any node.
func (g *Gossip) Ping(nodeID string, at netip.AddrPort) error {
	_, err := g.list.Ping(nodeID, net.UDPAddrFromAddrPort(at))
	return err
}
