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
)

// Found is an address of this host.
type Found struct {
	At string
	// How says for people how it was found, Warning what an operator should set otherwise.
	How, Warning string
}

// ErrNowhere is wrapped while no address of this host fits: one may come.
var ErrNowhere = errors.New("other nodes would be unable to reach this node")

// hint is a join entry as this host sees it.
type hint struct {
	entry string
	port  uint16
	// addrs are those that it stands for, IPv4 first; from are the addresses of this host from which the system would
	// reach them.
	addrs, from []netip.Addr
	err         error
}

// FindOwn finds the address of this host that other nodes know, by the join list, which is the same on all of them.
// Listen is where gossip listens, and last are the places of node and gossip when the node ran last.
func FindOwn(ctx context.Context, join []string, listen string, last ...string) (Found, error) {
	own := OwnAddresses()
	if len(join) == 0 {
		return findOnly(own)
	}
	hints := make([]hint, len(join))
	var looking sync.WaitGroup
	for i, entry := range join {
		looking.Go(func() { hints[i] = look(ctx, entry) })
	}
	looking.Wait()
	_, port, _ := net.SplitHostPort(listen) // Validate has looked
	if f, ok := choose(hints, own, port); ok {
		return f, nil
	}
	// A restart while DNS is away: it is where it was, if that is an address of this host still.
	for _, place := range last { // the first may have a name, which says nothing now
		if a, err := netip.ParseAddrPort(place); err == nil && !a.Addr().IsLoopback() && IsOwn(a.Addr(), own) {
			return Found{At: a.Addr().String(), How: "it is the previous address, and none can be derived from cluster.join now"}, nil
		}
	}
	return Found{}, fmt.Errorf("%w: no entry of cluster.join is an address of this host or has a route from one (%s): set cluster.advertise to the "+
		"address where other nodes reach it", ErrNowhere, whyNot(hints))
}

// findOnly is for a node that others will join: nothing tells how they see it, unless there is one way only.
func findOnly(own []netip.Addr) (Found, error) {
	own = slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return !a.IsGlobalUnicast() })
	if len(own) == 1 {
		return Found{At: own[0].String(), How: "it is the only address of this host"}, nil
	}
	return Found{}, fmt.Errorf("cluster.addr listens on all addresses, this host has %v, and cluster.join is empty: set cluster.advertise to the address "+
		"where other nodes reach this node", own)
}

// look resolves an entry, and asks the system for the way to it: a datagram socket that is connected sends nothing.
func look(ctx context.Context, entry string) hint {
	h := hint{entry: entry}
	host, port, err := splitJoin(entry)
	if err != nil {
		h.err = err
		return h
	}
	h.port = port
	if h.addrs, h.err = LookupHost(ctx, host); h.err != nil {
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
			h.from = append(h.from, at.AddrPort().Addr().Unmap().WithZone(""))
		}
		_ = conn.Close() // nothing was sent
	}
	return h
}

// OneLink refuses an IPv6 address that means something on one link only: whom gossip tells it does not learn on which.
func OneLink(a netip.Addr) error {
	if a.Is6() && a.IsLinkLocalUnicast() {
		return fmt.Errorf("%s is a link-local address, which other nodes cannot use: choose another address", a.WithZone(""))
	}
	return nil
}

// LookupHost answers the addresses of a host, IPv4 first: every node that has both has that one, as a rule.
func LookupHost(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, joinLookup)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortStableFunc(addrs, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	return addrs, err
}

// choose picks the address of this host that the join list names, else the one that leads to what it names. Loopback is
// an address for others only where all of them are on it.
func choose(join []hint, own []netip.Addr, gossipPort string) (Found, bool) {
	loopback := !slices.ContainsFunc(join, func(h hint) bool {
		return len(h.addrs) == 0 || slices.ContainsFunc(h.addrs, func(a netip.Addr) bool { return !a.IsLoopback() })
	})
	serves := func(a netip.Addr) bool { return a.IsGlobalUnicast() || loopback && a.IsLoopback() }
	var named, listening []netip.Addr
	for _, h := range join {
		i := slices.IndexFunc(h.addrs, func(a netip.Addr) bool {
			return IsOwn(a, own) && (serves(a) || a.Is4() && a.IsLinkLocalUnicast())
		})
		if i < 0 {
			continue
		}
		named = append(named, h.addrs[i])
		if strconv.Itoa(int(h.port)) == gossipPort {
			listening = append(listening, h.addrs[i])
		}
	}
	if len(listening) > 0 { // several nodes on one host differ by it
		named = listening
	}
	if len(named) > 0 {
		f := Found{At: named[0].String(), How: "it is listed in cluster.join"}
		if other := slices.IndexFunc(named, func(a netip.Addr) bool { return a != named[0] }); other > 0 {
			f.Warning = fmt.Sprintf("cluster.join lists this host as both %v and %v: the first is advertised unless cluster.advertise is set",
				named[0], named[other])
		}
		return f, true
	}
	for _, h := range join {
		if i := slices.IndexFunc(h.from, serves); i >= 0 {
			return Found{At: h.from[i].String(), How: "the route to " + h.entry + " uses it"}, true
		}
	}
	return Found{}, false
}

// reasonsMost is of how many join entries an error tells.
const reasonsMost = 9

// whyNot says what is wrong with each join entry, or with the first of many.
func whyNot(join []hint) string {
	var why []string
	for _, h := range join[:min(len(join), reasonsMost)] {
		switch {
		case h.err != nil:
			why = append(why, h.err.Error())
		default:
			why = append(why, fmt.Sprintf("%s is %v", h.entry, h.addrs))
		}
	}
	return strings.Join(why, "; ")
}

// OwnAddresses are those of this host's interfaces. None is known where the process may not ask: then the way to an
// address tells.
func OwnAddresses() (own []netip.Addr) {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr().Unmap().WithZone(""))
		}
	}
	return own
}

// IsOwn says whether an address is this host's: all of 127.0.0.0/8 is, of which interfaces list one.
func IsOwn(a netip.Addr, own []netip.Addr) bool { return a.IsLoopback() || slices.Contains(own, a) }

// IsUnspecified says whether a host:port means every address: ":7947", "0.0.0.0:7947", "[::]:7947".
func IsUnspecified(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return false
	}
	a, err := netip.ParseAddr(host)
	return host == "" || err == nil && a.Unmap().IsUnspecified()
}
