package server

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Simulation replaces the sockets of a single node, because a goroutine that waits for a real socket stops the clock of
// testing/synctest. It covers http.addr, http.debug.addr, the admin socket, remotes, scanners, and webhooks that the admin API creates.
// A simulated node ignores SIGHUP.
type Simulation interface {
	// Listen accepts connections at a host:port or at the path of a Unix socket.
	Listen(address string) net.Listener
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	Resolve(ctx context.Context, network, host string) ([]netip.Addr, error)
	// Skipped returns the time before this start that counts as cluster time, although the node was stopped.
	Skipped() time.Duration
}

// simulatedTimeScale slows down Raft's timers, which cost CPU time and have no purpose on a single node.
const simulatedTimeScale = 3
