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

// twins finds other nodes that run on a copy of this one's data directory.
type twins struct {
	id, boot string
	// began is when the process did, for telling which of two is younger.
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

// refuse refuses to start when this node's id still answers where it was
// last: before Raft, since two nodes of one id may vote twice. A node that does
// not answer there has moved, and the directory notes its new place.
func (t *twins) refuse(ctx context.Context) error {
	if t.host == nil {
		return nil
	}
	places := []string{t.dir.address(t.id).Node}
	for _, m := range t.roster.nodes() {
		if m.GetId() == t.id {
			places = append(places, m.GetAddress())
		}
	}
	for _, place := range slices.Compact(places) {
		if place != t.advertise && t.answersAt(ctx, place) {
			return fmt.Errorf("node %s also responds at %s: the data directory was copied; each node needs its own directory, so empty this one and let the "+
				"node join as a new node", t.id, place)
		}
	}
	_, gossip := t.addresses()
	return t.dir.remember(map[string]address{t.id: {Node: t.advertise, Gossip: gossip}})
}

// answersAt says whether another process with this node's id answers there.
func (t *twins) answersAt(ctx context.Context, address string) bool {
	d, err := t.peers.describeAt(ctx, address)
	return err == nil && d.GetNode().GetId() == t.id && d.GetNode().GetBootId() != t.boot
}

// watch ends the younger of two nodes that run on copies of one data
// directory, once they see each other: refuse could not when it started.
func (t *twins) watch(ctx context.Context) error {
	if t.gossip == nil {
		return nil
	}
	said := ""
	for {
		var at string
		select {
		case <-ctx.Done():
			return nil
		case at = <-t.gossip.Twins():
		}
		d, err := t.peers.describeAt(ctx, at)
		if err != nil || d.GetNode().GetId() != t.id || d.GetNode().GetBootId() == t.boot {
			continue // where this node was before, or a stranger's word
		}
		if time.Duration(d.GetUptime()) > time.Since(t.began) {
			return fmt.Errorf("node %s also runs at %s and started earlier: the data directory was copied; each node needs its own directory, so empty this one "+
				"and let the node join as a new node", t.id, at)
		}
		if said != at {
			said = at
			t.log.Error("another node runs on a copy of this node's data directory and should exit by itself; if it does not, stop it, empty its directory and "+
				"let it join as a new node", "address", at)
		}
	}
}
