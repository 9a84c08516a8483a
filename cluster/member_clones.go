package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// cloneDetector detects other nodes that run on a copy of this node's data directory.
type cloneDetector struct {
	id, boot string
	// began is when the process started. It determines which of two clones is younger.
	began     time.Time
	log       *slog.Logger
	dir       *directory
	roster    *roster
	peers     *peers
	host      *transport.Host
	gossip    *gossip.Gossip
	advertise string
	addresses func() (node, gossip string)
}

// checkAtStart returns an error if a node with this ID still responds at its previous address. It runs before Raft
// starts, because two nodes with one ID could vote twice. Otherwise it saves the node's current address.
func (c *cloneDetector) checkAtStart(ctx context.Context) error {
	if c.host == nil {
		return nil
	}
	previous := []string{c.dir.address(c.id).Node}
	for _, m := range c.roster.nodes() {
		if m.GetId() == c.id {
			previous = append(previous, m.GetAddress())
		}
	}
	for _, addr := range slices.Compact(previous) {
		if addr != c.advertise && c.isCloneAt(ctx, addr) {
			return fmt.Errorf("node %s also responds at %s: the data directory was copied; "+
				"each node needs its own directory, so empty this one and let the node join as a new node", c.id, addr)
		}
	}
	_, gossip := c.addresses()
	return c.dir.saveAddresses(map[string]address{c.id: {Node: c.advertise, Gossip: gossip}})
}

// isCloneAt reports whether another process with this node's ID responds at address.
func (c *cloneDetector) isCloneAt(ctx context.Context, address string) bool {
	d, err := c.peers.describeAt(ctx, address)
	return err == nil && d.GetNode().GetId() == c.id && d.GetNode().GetBootId() != c.boot
}

// watch stops the younger of two clones when they discover each other through gossip after the start.
func (c *cloneDetector) watch(ctx context.Context) error {
	if c.gossip == nil {
		return nil
	}
	reportedAt := ""
	for {
		var at string
		select {
		case <-ctx.Done():
			return nil
		case at = <-c.gossip.Twins():
		}
		d, err := c.peers.describeAt(ctx, at)
		if err != nil || d.GetNode().GetId() != c.id || d.GetNode().GetBootId() == c.boot {
			continue // this node's previous address, or false gossip
		}
		if time.Duration(d.GetUptime()) > time.Since(c.began) {
			return fmt.Errorf("node %s also runs at %s and started earlier: the data directory was copied; "+
				"each node needs its own directory, so empty this one and let the node join as a new node", c.id, at)
		}
		if reportedAt != at {
			reportedAt = at
			c.log.Error("another node runs on a copy of this node's data directory and should exit by itself; "+
				"if it does not, stop it, empty its directory and let it join as a new node", "address", at)
		}
	}
}
