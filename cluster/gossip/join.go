package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Run repeatedly joins the nodes at the entries returned by join ("host" or "host:port") until ctx is canceled. Each
// attempt calls join and resolves the names again. Attempts are about a second apart while no peer is known, and about 15
// s otherwise. They must continue because SWIM does not heal a partition in which both sides have declared each other
// dead.
func (g *Gossip) Run(ctx context.Context, join func() []string) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lastLogged := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		err := g.joinEntries(ctx, join())
		if text := fmt.Sprint(err); err != nil && ctx.Err() == nil && text != lastLogged {
			g.cfg.Log.Info("could not reach every join address", "error", err)
			lastLogged = text
		}
		every := joinInterval
		if len(g.Peers()) == 0 {
			every = joinIntervalAlone
		}
		timer.Reset(every/2 + rand.N(every))
	}
}

// joinEntries resolves the entries and joins the addresses that are not peers yet.
func (g *Gossip) joinEntries(ctx context.Context, entries []string) error {
	addresses, absent, err := g.resolveEntries(ctx, entries)
	errs := []error{err}
	reached, failed := map[netip.AddrPort]bool{g.self: true}, map[netip.AddrPort]error{}
	for _, p := range g.Peers() {
		reached[p.GossipAddr] = true
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	tried := 0
	for _, p := range addresses {
		if reached[p.addr] || failed[p.addr] != nil {
			continue
		}
		tried++
		if tried > maxJoinAddresses || ctx.Err() != nil {
			break
		}
		if _, err := g.list.Join([]string{p.addr.String()}); err != nil {
			failed[p.addr] = err
			errs = append(errs, err)
			absent = append(absent, newAbsence(p, err))
			continue
		}
		reached[p.addr] = true
	}
	for i, a := range absent {
		absent[i].entryReached = slices.ContainsFunc(addresses, func(p joinAddress) bool { return p.entry == a.entry && reached[p.addr] })
	}
	slices.SortFunc(absent, func(a, b Absence) int { return strings.Compare(a.String(), b.String()) })
	g.mu.Lock()
	g.absent = absent
	g.mu.Unlock()
	return errors.Join(errs...)
}

// Absence describes a join address at which no node could be joined.
type Absence struct {
	// At is the address. It is zero if the entry did not resolve to a usable one.
	At netip.AddrPort
	// entry is the join entry, label is the entry with its address, and reason is a human-readable cause.
	entry, label, reason string
	// refused is true if a node of another cluster responded. entryReached is true if a node was joined at another
	// address of the same entry.
	refused, entryReached bool
}

// String returns a human-readable description.
func (a Absence) String() string { return a.label + " " + a.reason }

// Refused reports whether the address belongs to a node with a different cluster secret or cluster name.
func (a Absence) Refused() bool { return a.refused }

// Absent describes the join addresses that failed in the latest attempt, and why.
func (g *Gossip) Absent() (texts []string) {
	for _, a := range g.absences() {
		texts = append(texts, a.String())
	}
	return texts
}

// Missing is like Absent, for a node that is already in a cluster. It omits an address if a node was joined at another
// address of the same entry, unless the address belongs to another cluster. Many names have addresses at which nothing
// listens.
func (g *Gossip) Missing() []Absence {
	return slices.DeleteFunc(g.absences(), func(a Absence) bool { return a.entryReached && !a.refused })
}

// absences returns the failures of the latest attempt, except addresses that have since become peers.
func (g *Gossip) absences() []Absence {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.absent), func(a Absence) bool {
		for _, p := range g.peers {
			if p.GossipAddr == a.At {
				return true
			}
		}
		return false
	})
}

// newAbsence classifies a join error by its text, because memberlist has no error types. The result must not contain
// details that vary between attempts, such as ports, because it is logged whenever it changes.
func newAbsence(p joinAddress, err error) Absence {
	a := Absence{At: p.addr, entry: p.entry, label: p.String(), reason: "cannot be joined"}
	text := err.Error()
	for _, known := range []struct {
		part, why string
		refused   bool
	}{
		{"no installed keys", "has a different cluster secret", true},
		{"EOF", "has a different cluster.name, or is not a gossip address", true},
		{"connection refused", "refuses connections: no node runs there yet, or a firewall blocks it", false},
		{"timeout", "does not respond: the node is down, or a firewall blocks it", false},
		{"unreachable", "cannot be reached from here", false},
		{"no route", "cannot be reached from here", false},
	} {
		if strings.Contains(text, known.part) {
			a.reason, a.refused = known.why, known.refused
			break
		}
	}
	return a
}

// joinAddress is one resolved address of a join entry.
type joinAddress struct {
	addr  netip.AddrPort
	entry string
}

// String returns the address, preceded by the entry if that is a host name.
func (p joinAddress) String() string {
	if host, _, err := splitJoin(p.entry); err != nil || host == p.addr.Addr().String() {
		return p.addr.String()
	}
	return p.entry + " (" + p.addr.String() + ")"
}

// resolveEntries resolves join entries. An entry that fails is reported in absent and does not affect the others.
func (g *Gossip) resolveEntries(ctx context.Context, entries []string) (addresses []joinAddress, absent []Absence, err error) {
	var errs []error
	for _, e := range entries {
		host, port, err := splitJoin(e)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		ips, err := LookupHost(ctx, host)
		if err != nil {
			errs = append(errs, fmt.Errorf("join %s: %w", e, err))
			absent = append(absent, Absence{entry: e, label: e, reason: "does not resolve to an address"})
		}
		for _, ip := range ips {
			if err := OneLink(ip); err != nil {
				errs = append(errs, fmt.Errorf("join %s: %w", e, err))
				absent = append(absent, Absence{entry: e, label: e, reason: "is a link-local address: use another address"})
				continue
			}
			addresses = append(addresses, joinAddress{netip.AddrPortFrom(ip, port), e})
		}
	}
	return addresses, absent, errors.Join(errs...)
}

// splitJoin parses "host", "host:port", "v6", "[v6]" and "[v6]:port".
func splitJoin(entry string) (host string, port uint16, err error) {
	bare := strings.TrimSuffix(strings.TrimPrefix(entry, "["), "]")
	if _, err := netip.ParseAddr(bare); err == nil || (entry != "" && !strings.Contains(entry, ":")) {
		return bare, DefaultPort, nil
	}
	host, p, err := net.SplitHostPort(entry)
	if err != nil {
		return "", 0, fmt.Errorf("join %q: %w", entry, err)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil || n == 0 || host == "" {
		return "", 0, fmt.Errorf("join %q: must be host or host:port, port from 1 to 65535", entry)
	}
	return host, uint16(n), nil
}

// splitIPPort parses "host:port" and resolves the host once, because SWIM advertises addresses rather than names.
func splitIPPort(field, s string) (ip string, port int, err error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf("%s %q: %w", field, s, err)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%s %q: port must be a number from 0 to 65535", field, s)
	}
	if host == "" {
		return "0.0.0.0", int(n), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return "", 0, fmt.Errorf("%s %q: %w", field, s, err)
	}
	return ips[0].Unmap().String(), int(n), nil
}
