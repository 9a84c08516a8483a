package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/meta/field"
)

// Found is an address of this host to advertise.
type Found struct {
	At string
	// How explains how the address was chosen. Warning, if not empty, suggests a configuration change.
	How, Warning string
}

// ErrNowhere means that this host has no suitable address to advertise. One may appear later.
var ErrNowhere = errors.New("other nodes would be unable to reach this node")

// resolvedEntry is a join entry as resolved on this host.
type resolvedEntry struct {
	entry string
	port  uint16
	// addrs are the entry's addresses, IPv4 first. sources are the local addresses from which the system would reach
	// them.
	addrs, sources []netip.Addr
	err            error
}

// FindOwn determines the address of this host to advertise, using the join list, which is the same on all nodes. listen
// is the gossip listen address. last holds the node and gossip addresses of the previous run.
func FindOwn(ctx context.Context, join []string, listen string, last ...string) (Found, error) {
	own := OwnAddresses()
	if len(join) == 0 {
		return findSoleAddress(own)
	}
	resolved := make([]resolvedEntry, len(join))
	var wg sync.WaitGroup
	for i, entry := range join {
		wg.Go(func() { resolved[i] = resolveEntry(ctx, entry) })
	}
	wg.Wait()
	_, port, _ := net.SplitHostPort(listen) // already validated
	if f, ok := chooseAddress(resolved, own, port); ok {
		return f, nil
	}
	// DNS may be down during a restart. Use the previous address if this host still has it.
	for _, previous := range last { // skip host names, which cannot be resolved now
		if a, err := netip.ParseAddrPort(previous); err == nil && !a.Addr().IsLoopback() && IsOwn(a.Addr(), own) {
			return Found{At: a.Addr().String(), How: "it is the previous address, and none can be derived from cluster.join now"}, nil
		}
	}
	return Found{}, fmt.Errorf("%w: no entry of cluster.join is an address of this host or has a route from one (%s): "+
		"set cluster.advertise to the address where other nodes reach it", ErrNowhere, describeFailures(resolved))
}

// findSoleAddress handles an empty join list. It succeeds only if this host has exactly one global unicast address.
func findSoleAddress(own []netip.Addr) (Found, error) {
	own = slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
	if len(own) == 1 {
		return Found{At: own[0].String(), How: "it is the only address of this host"}, nil
	}
	return Found{}, field.Sentencef("cluster.addr", "listens on all addresses, this host has %v, and cluster.join is empty: "+
		"set cluster.advertise to the address where other nodes reach this node", own)
}

// resolveEntry resolves a join entry and finds the source address of the route to each of its addresses. Connecting a UDP
// socket sends no packets.
func resolveEntry(ctx context.Context, entry string) resolvedEntry {
	h := resolvedEntry{entry: entry}
	host, port, err := splitJoin(entry)
	if err != nil {
		h.err = err
		return h
	}
	h.port = port
	h.addrs, h.err = LookupHost(ctx, host)
	if h.err != nil {
		return h
	}
	for _, a := range h.addrs {
		if err := OneLink(a); err != nil {
			h.err = err
			continue
		}
		conn, err := new(net.Dialer).DialContext(ctx, "udp", netip.AddrPortFrom(a, port).String())
		if err != nil {
			h.err = err
			continue
		}
		if at, ok := conn.LocalAddr().(*net.UDPAddr); ok {
			h.sources = append(h.sources, at.AddrPort().Addr().Unmap().WithZone(""))
		}
		_ = conn.Close() // nothing was sent
	}
	return h
}

// OneLink returns an error for a link-local IPv6 address, because gossip does not tell peers which link it belongs to.
func OneLink(a netip.Addr) error {
	if a.Is6() && a.IsLinkLocalUnicast() {
		return fmt.Errorf("%s is a link-local address, which other nodes cannot use: choose another address", a.WithZone(""))
	}
	return nil
}

// LookupHost returns the addresses of a host. IPv4 comes first, because dual-stack nodes can usually all use it.
func LookupHost(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortStableFunc(addrs, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	return addrs, err
}

// chooseAddress picks an address of this host that is in the join list, or else the source address of a route to a join
// entry. It accepts a loopback address only if all entries are loopback addresses.
func chooseAddress(join []resolvedEntry, own []netip.Addr, gossipPort string) (Found, bool) {
	loopback := !slices.ContainsFunc(join, func(h resolvedEntry) bool {
		return len(h.addrs) == 0 || slices.ContainsFunc(h.addrs, func(a netip.Addr) bool { return !a.IsLoopback() })
	})
	usable := func(a netip.Addr) bool { return a.IsGlobalUnicast() || (loopback && a.IsLoopback()) }
	var named, listening []netip.Addr
	for _, h := range join {
		i := slices.IndexFunc(h.addrs, func(a netip.Addr) bool {
			return IsOwn(a, own) && (usable(a) || (a.Is4() && a.IsLinkLocalUnicast()))
		})
		if i < 0 {
			continue
		}
		named = append(named, h.addrs[i])
		if strconv.Itoa(int(h.port)) == gossipPort {
			listening = append(listening, h.addrs[i])
		}
	}
	if len(listening) > 0 { // the port distinguishes nodes on the same host
		named = listening
	}
	if len(named) > 0 {
		f := Found{At: named[0].String(), How: "it is listed in cluster.join"}
		if other := slices.IndexFunc(named, func(a netip.Addr) bool { return a != named[0] }); other > 0 {
			f.Warning = fmt.Sprintf("cluster.join lists this host as both %v and %v: "+
				"the first is advertised unless cluster.advertise is set",
				named[0], named[other])
		}
		return f, true
	}
	for _, h := range join {
		if i := slices.IndexFunc(h.sources, usable); i >= 0 {
			return Found{At: h.sources[i].String(), How: "the route to " + h.entry + " uses it"}, true
		}
	}
	return Found{}, false
}

// maxReasons limits the number of join entries described in an error.
const maxReasons = 9

// describeFailures explains why each of the first maxReasons join entries is unusable.
func describeFailures(join []resolvedEntry) string {
	var reasons []string
	for _, h := range join[:min(len(join), maxReasons)] {
		switch {
		case h.err != nil:
			reasons = append(reasons, h.err.Error())
		default:
			reasons = append(reasons, fmt.Sprintf("%s is %v", h.entry, h.addrs))
		}
	}
	return strings.Join(reasons, "; ")
}

// OwnAddresses returns the addresses of this host's interfaces. It returns none if the process may not list them, in
// which case FindOwn relies on routes.
func OwnAddresses() (own []netip.Addr) {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr().Unmap().WithZone(""))
		}
	}
	return own
}

// IsOwn reports whether a is an address of this host. That includes all of 127.0.0.0/8, although interfaces list only one
// such address.
func IsOwn(a netip.Addr, own []netip.Addr) bool { return a.IsLoopback() || slices.Contains(own, a) }

// IsUnspecified reports whether hostport is a wildcard address, such as ":7947", "0.0.0.0:7947" or "[::]:7947".
func IsUnspecified(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return false
	}
	a, err := netip.ParseAddr(host)
	return host == "" || (err == nil && a.Unmap().IsUnspecified())
}
