package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Lane selects one of the three connections to each peer. They are separate to avoid head-of-line blocking, because all
// calls on a connection share TCP ordering and HTTP/2 flow control (TRANSPORT-5).
type Lane int

const (
	// Control is for small, latency-sensitive messages: heartbeats, votes, read indexes and forwarded commands.
	Control Lane = iota
	// Log is for log entries.
	Log
	// Bulk is for long transfers, such as snapshots.
	Bulk
)

type peerLane struct {
	id   string
	lane Lane
}

// peers holds the outgoing connections, which are created on first use.
type peers struct {
	mu sync.Mutex
	// guarded by mu; nil once closed
	conns map[peerLane]*peerConn
}

// Ended reports whether a peer's process has exited: there is no open connection with it, and its host refuses a new one.
// Both conditions are needed, because a firewall may refuse new connections to a running peer. Ended dials once.
func (h *Host) Ended(ctx context.Context, nodeID string) bool {
	if h.authConns.hasPeer(nodeID) {
		return false
	}
	addr, known := h.cfg.Resolve(nodeID)
	if !known {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := h.cfg.Dial(ctx, addr)
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// Conn returns the shared connection to a peer on a lane. The connection is established on first use, reconnects
// automatically, and is replaced when the trust configuration changes (TRANSPORT-8). While the peer is unreachable, calls
// fail immediately with Unavailable and the reason. Conn returns an error if the host is closed.
func (h *Host) Conn(nodeID string, l Lane) (grpc.ClientConnInterface, error) {
	h.peers.mu.Lock()
	defer h.peers.mu.Unlock()
	if h.peers.conns == nil {
		return nil, status.Error(codes.Unavailable, "this node's transport is closed")
	}
	key := peerLane{nodeID, l}
	if ln := h.peers.conns[key]; ln != nil {
		return ln, nil
	}
	ln := &peerConn{host: h, nodeID: nodeID, target: nodeID, bulk: l == Bulk, resolve: func() (string, error) {
		addr, ok := h.cfg.Resolve(nodeID)
		if !ok {
			return "", fmt.Errorf("no address is known for node %s", nodeID)
		}
		return addr, nil
	}}
	n, err := ln.newClientConn()
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", nodeID, err)
	}
	ln.conn = n
	h.peers.conns[key] = ln
	return ln, nil
}

// Dial returns a connection to whichever trusted node listens at addr ("host:port"). Use IDOf to identify the node. The
// connection is established on first use, and the caller must close it.
func (h *Host) Dial(addr string) (*grpc.ClientConn, error) {
	ln := &peerConn{host: h, target: addr, resolve: func() (string, error) { return addr, nil }}
	n, err := ln.newClientConn()
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	return n.cc, nil // ln.conn stays nil, so a trust change closes this connection instead of replacing it
}

// Forget closes the connections to a node, such as one that was removed.
func (h *Host) Forget(nodeID string) {
	for _, ln := range h.peers.take(nodeID) {
		ln.close()
	}
}

// take removes and returns the connections to a node.
func (p *peers) take(nodeID string) []*peerConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	var found []*peerConn
	for _, l := range []Lane{Control, Log, Bulk} {
		key := peerLane{nodeID, l}
		if ln := p.conns[key]; ln != nil {
			found = append(found, ln)
			delete(p.conns, key)
		}
	}
	return found
}

// close closes all connections and prevents new ones.
func (p *peers) close() {
	p.mu.Lock()
	conns := p.conns
	p.conns = nil
	p.mu.Unlock()
	for _, ln := range conns {
		ln.close()
	}
}
