// Package egress dials user-supplied addresses and blocks those that only a node should reach, to prevent server-side
// request forgery.
//
// # Guarantees
//
//   - The address that is actually dialed is checked for each connection, so neither a redirect nor a DNS change bypasses
//     the check.
//
// # Non-guarantees
//
//   - The destination to which a proxy, a NAT or a Kubernetes Service forwards a connection is not checked.
//   - Private address ranges are allowed unless they are denied in the configuration.
package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// ErrForbidden means that all addresses of a host are blocked. It names none of them, because that would reveal what the
// name resolves to.
var ErrForbidden = errors.New("the address is blocked because it is loopback, link-local, the cluster's own " +
	"(including the addresses of http.host) or in egress.deny: an operator can allow it with egress.allow")

const (
	// At most maxTries addresses of a host are tried. Each attempt but the last is limited to tryTimeout, which also
	// limits resolving the names from Config.Own.
	maxTries, tryTimeout = 8, 2 * time.Second
	// CheckProxied waits lookupTimeout for the resolver, but only briefLookupTimeout for silentFor after a timeout of that
	// name. It remembers at most maxSilent names.
	lookupTimeout, briefLookupTimeout = 5 * time.Second, 50 * time.Millisecond
	silentFor, maxSilent              = time.Hour, 1024
)

// Config configures a Dialer. All fields are optional.
type Config struct {
	// The narrowest range that contains an address decides. Among equally narrow ranges, Deny overrides Allow, and Allow
	// overrides the built-in blocks.
	Allow, Deny []netip.Prefix
	// Own returns the cluster's host names and addresses. Each is blocked as a single-address range, as are this
	// machine's addresses.
	Own func(context.Context) ([]string, error)
	// Resolve, Dial and Interfaces default to the functions of package net.
	Resolve    func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	Interfaces func() ([]net.Addr, error)
}

// Dialer connects only to allowed addresses. It is safe for concurrent use.
type Dialer struct {
	cfg     Config
	blocked []netip.Prefix
	// known holds the last addresses of each name in Config.Own, for use when the name does not resolve.
	known atomic.Pointer[map[string][]netip.Addr]

	mu sync.Mutex // guards silent
	// silent holds the time at which the last full lookup of each name by CheckProxied timed out.
	silent map[string]time.Time
}

// New returns a Dialer. It starts no goroutines.
func New(c Config) *Dialer {
	if c.Resolve == nil {
		c.Resolve = net.DefaultResolver.LookupNetIP
	}
	if c.Dial == nil {
		c.Dial = outbound.Dial
	}
	if c.Interfaces == nil {
		c.Interfaces = net.InterfaceAddrs
	}
	d := &Dialer{cfg: c, silent: map[string]time.Time{}}
	d.known.Store(&map[string][]netip.Addr{})
	for _, p := range []string{
		"0.0.0.0/8", "127.0.0.0/8", "::/96", // this machine
		"169.254.0.0/16", "fe80::/10", // link-local
		"224.0.0.0/4", "255.255.255.255/32", "ff00::/8", // multicast and broadcast
		"64:ff9b:1::/48", "2001::/32", "2002::/16", // tunnels to any IPv4 address
		// Metadata services that are not link-local: AWS, Google, Alibaba, Azure, Oracle.
		"fd00:ec2::/32", "fd20:ce::254/128", "100.100.100.200/32", "168.63.129.16/32", "192.0.0.192/32",
	} {
		d.blocked = append(d.blocked, netip.MustParsePrefix(p))
	}
	return d
}

// Transport returns an HTTP transport that connects only through d. It uses no proxy, because a proxy would resolve names
// without the check.
func (d *Dialer) Transport() *http.Transport {
	t := outbound.Transport(d.DialContext)
	t.MaxIdleConns, t.MaxResponseHeaderBytes = 100, 64<<10
	return t
}

// ProxyTransport is like Transport, but uses the HTTP proxy that choose returns, if any. The proxy's address must be allowed, and
// the destination must pass CheckProxied. The proxy resolves the destination again without that check, so only a registry-wide
// admin or an operator may supply its URL. choose may be nil.
func (d *Dialer) ProxyTransport(choose func(*http.Request) (*url.URL, error)) *http.Transport {
	t := d.Transport()
	if choose == nil {
		return t
	}
	t.Proxy = func(req *http.Request) (*url.URL, error) {
		proxy, err := choose(req)
		if proxy == nil || err != nil {
			return nil, err
		}
		return proxy, d.CheckProxied(req.Context(), req.URL.Hostname())
	}
	t.OnProxyConnectResponse = func(_ context.Context, _ *url.URL, _ *http.Request, res *http.Response) error {
		if res.StatusCode != http.StatusOK {
			return ProxyRejection(res.StatusCode)
		}
		return nil
	}
	return t
}

// ProxyRejection is the status with which an HTTP proxy has rejected a connection.
type ProxyRejection int

// Error implements error. It does not quote the proxy's response.
func (status ProxyRejection) Error() string {
	return fmt.Sprintf("the HTTP proxy responded with %d %s", int(status), http.StatusText(int(status)))
}

// DialContext connects to the first allowed address of host:port that accepts the connection.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	usable, err := d.Addresses(ctx, host)
	if err != nil {
		return nil, err
	}
	last := min(len(usable), maxTries) - 1
	for _, a := range usable[:last] {
		try, cancel := context.WithTimeout(ctx, tryTimeout)
		conn, err := d.cfg.Dial(try, network, net.JoinHostPort(a.String(), port))
		cancel()
		if err == nil {
			return conn, nil
		}
	}
	return d.cfg.Dial(ctx, network, net.JoinHostPort(usable[last].String(), port))
}

// Addresses returns the currently allowed addresses of a host. It returns ErrForbidden if there are none, or the
// resolver's error.
func (d *Dialer) Addresses(ctx context.Context, host string) (usable []netip.Addr, err error) {
	all, err := d.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	return d.allowed(ctx, all)
}

// CheckProxied checks a host that an HTTP proxy will connect to, as far as this node can resolve it. A name that does not
// resolve passes. Behind a proxy, the resolver often ignores queries for outside names, so after one timeout CheckProxied
// waits only briefly for that name.
func (d *Dialer) CheckProxied(ctx context.Context, host string) error {
	timeout := lookupTimeout
	d.mu.Lock()
	if time.Since(d.silent[host]) < silentFor {
		timeout = briefLookupTimeout
	}
	d.mu.Unlock()
	lookupCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	all, err := d.resolve(lookupCtx, host)
	slow := time.Since(began) >= time.Second // the caller or the resolver may give up before lookupTimeout
	d.mu.Lock()
	switch {
	case err == nil:
		delete(d.silent, host)
	case slow:
		if len(d.silent) >= maxSilent {
			clear(d.silent)
		}
		d.silent[host] = time.Now()
	}
	d.mu.Unlock()
	if err != nil {
		return ctx.Err()
	}
	_, err = d.allowed(ctx, all)
	return err
}

// allowed returns the allowed addresses among all, or ErrForbidden if there are none.
func (d *Dialer) allowed(ctx context.Context, all []netip.Addr) (usable []netip.Addr, err error) {
	own, err := d.ownAddresses(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the cluster's own addresses: %w", err)
	}
	for _, a := range all {
		to := canonical(a)
		allowed, denied, blocked := narrowest(d.cfg.Allow, to), narrowest(d.cfg.Deny, to), narrowest(d.blocked, to)
		if own[to] {
			blocked = to.BitLen()
		}
		if allowed >= blocked && (denied < 0 || allowed > denied) {
			usable = append(usable, a.Unmap())
		}
	}
	if len(usable) == 0 {
		return nil, ErrForbidden
	}
	return usable, nil
}

func (d *Dialer) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	return d.cfg.Resolve(ctx, "ip", host)
}

func (d *Dialer) ownAddresses(ctx context.Context) (map[netip.Addr]bool, error) {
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
			own[canonical(p.Addr())] = true
		}
	}
	for i, addresses := range d.resolveOwn(ctx, hosts) {
		known[hosts[i]] = addresses
		for _, a := range addresses {
			own[canonical(a)] = true
		}
	}
	d.known.Store(&known)
	return own, nil
}

// resolveOwn resolves the cluster's names concurrently.
func (d *Dialer) resolveOwn(ctx context.Context, hosts []string) [][]netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	var lookups sync.WaitGroup
	found := make([][]netip.Addr, len(hosts))
	for i, host := range hosts {
		lookups.Go(func() {
			var err error
			if found[i], err = d.resolve(ctx, host); err != nil { // The name of a pod that is down must not block all connections.
				found[i] = (*d.known.Load())[host]
			}
		})
	}
	lookups.Wait()
	return found
}

// canonical returns a without its zone. For an IPv4-mapped or NAT64 (RFC 6052) address, it returns the embedded IPv4
// address.
func canonical(a netip.Addr) netip.Addr {
	if b := a.As16(); [12]byte(b[:12]) == [12]byte{1: 0x64, 2: 0xff, 3: 0x9b} {
		return netip.AddrFrom4([4]byte(b[12:]))
	}
	return a.Unmap().WithZone("")
}

// narrowest returns the prefix length of the narrowest range that contains a, or -1 if none does.
func narrowest(ranges []netip.Prefix, a netip.Addr) int {
	bits := -1
	for _, p := range ranges {
		if p.Contains(a) {
			bits = max(bits, p.Bits())
		}
	}
	return bits
}
