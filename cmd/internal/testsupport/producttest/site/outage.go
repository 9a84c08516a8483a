package site

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/memnet"
)

// serverNetwork is the network of the servers, in which the peer can be unreachable.
type serverNetwork struct {
	*memnet.Network
	peerAddress string
	// skipped is set while World.Skip starts the sites.
	skipped time.Duration

	mu       sync.Mutex // guards the fields below
	peerDown bool
	toPeer   []net.Conn
}

// Dial implements server.Simulation.
func (n *serverNetwork) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, network, address)
	if err != nil || address != n.peerAddress {
		return conn, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.peerDown {
		conn.Close()
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	n.toPeer = append(n.toPeer, conn)
	return conn, nil
}

// SetPeerDown cuts or repairs the link from the main site to the peer. Clients still reach the peer.
func (w *World) SetPeerDown(down bool) {
	n := w.servers
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peerDown = down
	if down {
		for _, conn := range n.toPeer {
			conn.Close()
		}
		n.toPeer = nil
	}
}
