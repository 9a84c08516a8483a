// Package egress connects to addresses that users have named, and keeps them from what only a node can reach.
//
// It judges the very address that it dials, for each connection, so neither a redirect nor a change of DNS leads round it. It
// does not know where a proxy, a NAT or a Service of Kubernetes passes a connection on to, and private ranges are open unless
// they are denied.
package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// ErrForbidden says that all addresses of a host are closed. It names none, since that would tell what a name resolves to.
var ErrForbidden = errors.New("the address is blocked because it is loopback, link-local, the cluster's own or in egress.deny: an operator can allow it with egress.allow")

const (
	// Of a host's addresses so many are tried, each but the last for tryTime. That also bounds the lookup of all of Own.
	maxTries, tryTime = 8, 2 * time.Second
)

// Config describes a Dialer. All fields are optional.
type Config struct {
	// The narrowest range that holds an address decides. Of equal ones Deny wins over Allow, and that over what is closed anyway.
	Allow, Deny []netip.Prefix
	// Own answers the names and addresses of the cluster. Each is closed as a range of one address, as are those of this machine.
	Own func(context.Context) ([]string, error)
	// Resolve, Dial and Interfaces are the system's by default.
	Resolve    func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	Interfaces func() ([]net.Addr, error)
}

// Dialer is safe for concurrent use.
type Dialer struct {
	cfg    Config
	closed []netip.Prefix
	// known has the last addresses of each name of Own, for when it does not resolve.
	known atomic.Pointer[map[string][]netip.Addr]
}

// New starts nothing.
func New(c Config) *Dialer {
	if c.Resolve == nil {
		c.Resolve = net.DefaultResolver.LookupNetIP
	}
	if c.Dial == nil {
		c.Dial = (&net.Dialer{Timeout: 30 * time.Second}).DialContext
	}
	if c.Interfaces == nil {
		c.Interfaces = net.InterfaceAddrs
	}
	d := &Dialer{cfg: c}
	d.known.Store(&map[string][]netip.Addr{})
	for _, p := range []string{
		"0.0.0.0/8", "127.0.0.0/8", "::/96", // this machine
		"169.254.0.0/16", "fe80::/10", // link-local
		"224.0.0.0/4", "255.255.255.255/32", "ff00::/8", // no single host
		"64:ff9b:1::/48", "2001::/32", "2002::/16", // tunnels to any IPv4 address
		// Metadata services that are not link-local: AWS, Google, Alibaba, Azure, Oracle.
		"fd00:ec2::/32", "fd20:ce::254/128", "100.100.100.200/32", "168.63.129.16/32", "192.0.0.192/32",
	} {
		d.closed = append(d.closed, netip.MustParsePrefix(p))
	}
	return d
}

// Transport makes one that connects by the Dialer alone. It uses no proxy, which would resolve names unjudged.
func (d *Dialer) Transport() *http.Transport {
	return &http.Transport{
		DialContext: d.DialContext, MaxIdleConns: 100, IdleConnTimeout: time.Minute,
		TLSHandshakeTimeout: 10 * time.Second, MaxResponseHeaderBytes: 64 << 10,
	}
}

// DialContext connects to the first open address of host:port that answers.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	open, err := d.Addresses(ctx, host)
	if err != nil {
		return nil, err
	}
	last := min(len(open), maxTries) - 1
	for _, a := range open[:last] {
		try, cancel := context.WithTimeout(ctx, tryTime)
		conn, err := d.cfg.Dial(try, network, net.JoinHostPort(a.String(), port))
		if cancel(); err == nil {
			return conn, nil
		}
	}
	return d.cfg.Dial(ctx, network, net.JoinHostPort(open[last].String(), port))
}

// Addresses answers those of a host that are open now, or ErrForbidden, or the resolver's error.
func (d *Dialer) Addresses(ctx context.Context, host string) (open []netip.Addr, err error) {
	all, err := d.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	own, err := d.own(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the cluster's own addresses: %w", err)
	}
	for _, a := range all {
		to := meant(a)
		allowed, denied, closed := narrowest(d.cfg.Allow, to), narrowest(d.cfg.Deny, to), narrowest(d.closed, to)
		if own[to] {
			closed = to.BitLen()
		}
		if allowed >= closed && (denied < 0 || allowed > denied) {
			open = append(open, a.Unmap())
		}
	}
	if len(open) == 0 {
		return nil, ErrForbidden
	}
	return open, nil
}

func (d *Dialer) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	return d.cfg.Resolve(ctx, "ip", host)
}

func (d *Dialer) own(ctx context.Context) (map[netip.Addr]bool, error) {
	var hosts []string
	interfaces, err := d.cfg.Interfaces()
	if err == nil && d.cfg.Own != nil {
		hosts, err = d.cfg.Own(ctx)
	}
	if err != nil {
		return nil, err
	}
	own, known := map[netip.Addr]bool{}, map[string][]netip.Addr{}
	for _, i := range interfaces {
		if p, err := netip.ParsePrefix(i.String()); err == nil {
			own[meant(p.Addr())] = true
		}
	}
	for i, addresses := range d.resolveOwn(ctx, hosts) {
		known[hosts[i]] = addresses
		for _, a := range addresses {
			own[meant(a)] = true
		}
	}
	d.known.Store(&known)
	return own, nil
}

// resolveOwn asks for all names at once.
func (d *Dialer) resolveOwn(ctx context.Context, hosts []string) [][]netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	var lookups sync.WaitGroup
	found := make([][]netip.Addr, len(hosts))
	for i, host := range hosts {
		lookups.Go(func() {
			var err error
			if found[i], err = d.resolve(ctx, host); err != nil { // the name of a pod that is down must not stop everything
				found[i] = (*d.known.Load())[host]
			}
		})
	}
	lookups.Wait()
	return found
}

// meant is an address without its zone, and the IPv4 address that a mapped one or one of NAT64 (RFC 6052) stands for.
func meant(a netip.Addr) netip.Addr {
	if b := a.As16(); [12]byte(b[:12]) == [12]byte{1: 0x64, 2: 0xff, 3: 0x9b} {
		return netip.AddrFrom4([4]byte(b[12:]))
	}
	return a.Unmap().WithZone("")
}

// narrowest answers the bits of the narrowest range that holds an address; -1 if none does.
func narrowest(ranges []netip.Prefix, a netip.Addr) int {
	bits := -1
	for _, p := range ranges {
		if p.Contains(a) {
			bits = max(bits, p.Bits())
		}
	}
	return bits
}
