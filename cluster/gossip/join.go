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

// Run keeps contact with the nodes at the join entries ("host" or "host:port",
// asked for anew, and looked up anew, each time) until ctx ends: every second
// while no peer is known and every 15 s afterwards, with jitter. The latter
// matters as well: SWIM never heals a split in which both sides have given each
// other up.
func (g *Gossip) Run(ctx context.Context, join func() []string) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	said := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		err := g.contact(ctx, join())
		if text := fmt.Sprint(err); err != nil && ctx.Err() == nil && text != said {
			g.cfg.Log.Info("could not reach every join address", "error", err)
			said = text
		}
		every := joinSettled
		if len(g.Peers()) == 0 {
			every = joinAlone
		}
		timer.Reset(every/2 + rand.N(every))
	}
}

// contact joins the addresses behind the entries that are not peers already.
func (g *Gossip) contact(ctx context.Context, entries []string) error {
	places, absent, err := g.lookup(ctx, entries)
	errs := []error{err}
	met, failed := map[netip.AddrPort]bool{g.self: true}, map[netip.AddrPort]error{}
	for _, p := range g.Peers() {
		met[p.GossipAddr] = true
	}
	rand.Shuffle(len(places), func(i, j int) { places[i], places[j] = places[j], places[i] })
	tried := 0
	for _, p := range places {
		if met[p.at] || failed[p.at] != nil {
			continue
		}
		if tried++; tried > joinMost || ctx.Err() != nil {
			break
		}
		if _, err := g.list.Join([]string{p.at.String()}); err != nil {
			failed[p.at] = err
			errs = append(errs, err)
			absent = append(absent, absence(p, err))
			continue
		}
		met[p.at] = true
	}
	for i, a := range absent {
		absent[i].elsewhere = slices.ContainsFunc(places, func(p place) bool { return p.entry == a.entry && met[p.at] })
	}
	slices.SortFunc(absent, func(a, b Absence) int { return strings.Compare(a.String(), b.String()) })
	g.mu.Lock()
	g.absent = absent
	g.mu.Unlock()
	return errors.Join(errs...)
}

// Absence is an address at which no node was met.
type Absence struct {
	// At is zero for a name without an address.
	At netip.AddrPort
	// entry of the join list that stands for it, place the same with the address, why for people what is wrong.
	entry, place, why string
	// refused: somebody is there, and of another cluster. elsewhere: a node was met at another address of the entry.
	refused, elsewhere bool
}

// String says it to a person.
func (a Absence) String() string { return a.place + " " + a.why }

// Refused says whether somebody is there who is of another cluster, by its secret or its name.
func (a Absence) Refused() bool { return a.refused }

// Absent says who at the join entries was not met when they were last asked, and why, for people.
func (g *Gossip) Absent() (texts []string) {
	for _, a := range g.absences() {
		texts = append(texts, a.String())
	}
	return texts
}

// Missing is Absent for who is in a cluster: a name at one of whose addresses a node was met counts as met, unless somebody
// refuses at another. Many names have addresses at which nothing listens.
func (g *Gossip) Missing() []Absence {
	return slices.DeleteFunc(g.absences(), func(a Absence) bool { return a.elsewhere && !a.refused })
}

// absences are those of the last look, without who has come into sight since.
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

// absence puts into words what memberlist says of an address that it could not join. It has texts only. They must not
// change from one attempt to the next, as ports do: they are logged when they do.
func absence(p place, err error) Absence {
	a := Absence{At: p.at, entry: p.entry, place: p.String(), why: "cannot be joined"}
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
			a.why, a.refused = known.why, known.refused
			break
		}
	}
	return a
}

// place is an address behind a join entry.
type place struct {
	at    netip.AddrPort
	entry string
}

// String names the entry too, where it has a name.
func (p place) String() string {
	if host, _, err := splitJoin(p.entry); err != nil || host == p.at.Addr().String() {
		return p.at.String()
	}
	return p.entry + " (" + p.at.String() + ")"
}

// lookup resolves join entries; one that does not resolve spoils no other, and is absent.
func (g *Gossip) lookup(ctx context.Context, entries []string) (places []place, absent []Absence, err error) {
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
			absent = append(absent, Absence{entry: e, place: e, why: "does not resolve to an address"})
		}
		for _, ip := range ips {
			if err := OneLink(ip); err != nil {
				errs = append(errs, fmt.Errorf("join %s: %w", e, err))
				absent = append(absent, Absence{entry: e, place: e, why: "is a link-local address: use another address"})
				continue
			}
			places = append(places, place{netip.AddrPortFrom(ip, port), e})
		}
	}
	return places, absent, errors.Join(errs...)
}

// splitJoin reads "host", "host:port", "v6", "[v6]" and "[v6]:port".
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

// splitIPPort takes "host:port" apart; a name is looked up once, since SWIM
// tells addresses, not names.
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
	ctx, cancel := context.WithTimeout(context.Background(), joinLookup)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return "", 0, fmt.Errorf("%s %q: %w", field, s, err)
	}
	return ips[0].Unmap().String(), int(n), nil
}
