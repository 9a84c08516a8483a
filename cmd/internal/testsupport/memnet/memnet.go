// Package memnet provides an in-memory network for tests that run servers under testing/synctest.
//
// # Guarantees
//
//   - No call opens a socket or queries a resolver.
//   - Simulated time advances while a goroutine waits in Accept, Read or Write.
//
// # Non-guarantees
//
// The network has no latency and loses no data.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// Network connects listeners and dialers. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below
	hosts     map[string]netip.Addr
	listeners map[string]*listener
}

// New returns a network without hosts.
func New() *Network {
	return &Network{hosts: map[string]netip.Addr{}, listeners: map[string]*listener{}}
}

// AddHost returns the address of a host name, and assigns one if the name is new. There is room for 255 hosts.
func (n *Network) AddHost(name string) netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.hosts[name].IsValid() {
		n.hosts[name] = netip.AddrFrom4([4]byte{192, 0, 2, byte(len(n.hosts) + 1)}) // reserved by RFC 5737
	}
	return n.hosts[name]
}

// Resolve returns the address that AddHost has assigned.
func (n *Network) Resolve(_ context.Context, _, host string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	address, ok := n.hosts[host]
	if !ok {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return []netip.Addr{address}, nil
}

// Listen accepts connections at an ip:port or at a path. It replaces an earlier listener at that address.
func (n *Network) Listen(address string) net.Listener {
	l := &listener{addr: &net.UnixAddr{Net: "unix", Name: address}, conns: make(chan net.Conn), closed: make(chan struct{})}
	if tcp, err := netip.ParseAddrPort(address); err == nil {
		l.addr = net.TCPAddrFromAddrPort(tcp)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = l
	return l
}

// Dial connects to the listener at address. All connections have the same source address.
func (n *Network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	client, server := connect(&net.TCPAddr{IP: net.IPv4(198, 51, 100, 1), Port: 49152}, l.addr)
	if network == "unix" {
		server = unixConn{server}
	}
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// unixConn is the server's end of a connection to a path.
type unixConn struct{ net.Conn }

// PeerName simulates the peer credentials of a Unix socket.
func (unixConn) PeerName() string { return "root" }

type listener struct {
	addr      net.Addr
	conns     chan net.Conn
	closed    chan struct{}
	closeOnce sync.Once
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}
