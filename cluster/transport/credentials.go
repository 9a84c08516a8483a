package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// nodeInfo describes an authenticated peer: gRPC's TLS information, the node ID and the certificate name.
type nodeInfo struct {
	credentials.TLSInfo
	id, name string
}

// PeerID returns the authenticated node ID of the caller (TRANSPORT-1). It returns false only if ctx does not belong to a
// handler of a Host.
func PeerID(ctx context.Context) (string, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return "", false
	}
	return IDOf(p)
}

// PeerName is like PeerID, but returns the name in the caller's certificate.
func PeerName(ctx context.Context) (string, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return "", false
	}
	info, ok := p.AuthInfo.(nodeInfo)
	return info.name, ok
}

// IDOf returns the node ID of a peer, as filled in by the grpc.Peer call option. It identifies the node behind a
// connection made with Dial.
func IDOf(p *peer.Peer) (string, bool) {
	info, ok := p.AuthInfo.(nodeInfo)
	return info.id, ok
}

// nodeCredentials adds node ids to gRPC's TLS.
type nodeCredentials struct {
	credentials.TransportCredentials
	host *Host
	// conn is the outgoing connection. It is nil on the server side.
	conn *clientConn
}

func (h *Host) serverCredentials() credentials.TransportCredentials {
	config := h.cfg.Credentials.ServerTLS().Clone()
	config.GetConfigForClient = h.joins.configForClient
	return &nodeCredentials{credentials.NewTLS(config), h, nil}
}

func (h *Host) clientCredentials(n *clientConn) credentials.TransportCredentials {
	return &nodeCredentials{credentials.NewTLS(h.cfg.Credentials.ClientTLS(n.peer.nodeID)), h, n}
}

func (n *nodeCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// Read this before the handshake. If the certificate changes meanwhile, the only cost is an unnecessary reconnect.
	localCert := n.host.cfg.Credentials.Shown()
	if w, ok := raw.(*watchedConn); ok {
		late := time.AfterFunc(dialTimeout, func() {
			if !n.host.cfg.tcpAcked(w.Conn, dialTimeout) {
				_ = w.Close() // this aborts the handshake
			}
		})
		defer late.Stop()
	}
	conn, info, err := n.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	until, ok := ctx.Deadline()
	if !ok {
		until = time.Now().Add(handshakeTimeout)
	}
	return n.identify(conn, info, localCert, until)
}

func (n *nodeCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	localCert := n.host.cfg.Credentials.Shown()
	conn, info, err := n.TransportCredentials.ServerHandshake(raw)
	if t, ok := info.(credentials.TLSInfo); ok && t.State.NegotiatedProtocol == JoinProtocol {
		n.host.joins.serve(conn, raw, n.host.cfg.Log)
		return nil, nil, credentials.ErrConnDispatched
	}
	if err == nil {
		conn, info, err = n.identify(conn, info, localCert, time.Time{}) // gRPC has set the deadline
	}
	// Do not log load balancer probes, which connect and disconnect at once.
	if err != nil && !errors.Is(err, io.EOF) {
		n.host.cfg.Log.Warn("rejected a node's connection", "remote", raw.RemoteAddr().String(), "error", err)
	}
	return conn, info, err
}

// identify authenticates the peer and registers the connection for periodic verification (TRANSPORT-8).
func (n *nodeCredentials) identify(
	conn net.Conn, info credentials.AuthInfo, localCert string, until time.Time,
) (net.Conn, credentials.AuthInfo, error) {
	t, ok := info.(credentials.TLSInfo)
	if !ok {
		_ = conn.Close()
		return nil, nil, fmt.Errorf("identify peer: handshake gave %T, not TLS", info)
	}
	s := &authConn{
		Conn:      conn,
		all:       &n.host.authConns,
		state:     t.State,
		localCert: localCert,
		dialer:    n.conn,
		end:       End{Accepted: n.conn == nil},
	}
	if n.conn != nil {
		s.end.Dialled = n.conn.peer.nodeID
	}
	var err error
	if n.host.cfg.Credentials.Claims() {
		s.end.Claimed, err = exchangeIDs(conn, n.host.cfg.NodeID, until)
	}
	var j Judgement
	if err == nil {
		j, err = s.verify(n.host.cfg.Credentials)
	}
	if err != nil {
		_ = conn.Close()
		return nil, nil, fmt.Errorf("identify peer: %w", err)
	}
	s.all.add(s)
	if n.conn != nil {
		n.conn.authenticated.Store(s)
	}
	return s, nodeInfo{t, j.NodeID, j.Name}, nil
}

// exchangeIDs sends this node's ID and returns the peer's. Each is a length byte followed by the ID, protected by TLS.
func exchangeIDs(conn net.Conn, localID string, until time.Time) (string, error) {
	if !until.IsZero() {
		if err := conn.SetDeadline(until); err != nil {
			return "", err
		}
		defer func() { _ = conn.SetDeadline(time.Time{}) }() // a connection that fails here fails at its next use
	}
	if _, err := conn.Write(append([]byte{byte(len(localID))}, localID...)); err != nil {
		return "", fmt.Errorf("send node id: %w", err)
	}
	var size [1]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return "", fmt.Errorf("receive node id: %w", err)
	}
	id := make([]byte, size[0])
	if _, err := io.ReadFull(conn, id); err != nil {
		return "", fmt.Errorf("receive node id: %w", err)
	}
	return string(id), nil
}

// Clone is called by gRPC for each connection.
func (n *nodeCredentials) Clone() credentials.TransportCredentials {
	return &nodeCredentials{n.TransportCredentials.Clone(), n.host, n.conn}
}
