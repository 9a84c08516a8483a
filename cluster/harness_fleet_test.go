package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fleet is a group of simulated hosts with one configuration, as an autoscaler creates them. Each host has its own IP address.
type fleet struct {
	t    *bubble
	mark *testMark
}

const fleetSize = 5

func withFleet(t *testing.T, test func(t testing.TB, f fleet)) {
	t.Helper()
	t.Parallel()
	simulated(t, func(t testing.TB) { test(t, fleet{t.(*bubble), &testMark{}}) })
}

func fleetIP(host int) string { return fmt.Sprintf("127.0.1.%d", host+1) }

// try starts a node on a host. The first three hosts are the join addresses.
func (f fleet) try(host int, dir string, changes ...func(*Config)) (*testNode, error) {
	machine := &bubble{T: f.t.T, host: f.t.host.net.boot(fleetIP(host))}
	cfg := testConfig(machine, f.mark)
	cfg.DataDir, cfg.Name = dir, fmt.Sprintf("n%d", host)
	cfg.Listen, cfg.GossipListen = fleetIP(host)+":7947", fleetIP(host)+":7946"
	cfg.Join, cfg.Expect = []string{fleetIP(0), fleetIP(1), fleetIP(2)}, 3
	for _, change := range changes {
		change(&cfg)
	}
	return tryStart(machine, cfg)
}

func (f fleet) start(host int, dir string, changes ...func(*Config)) *testNode {
	f.t.Helper()
	n, err := f.try(host, dir, changes...)
	if err != nil {
		f.t.Fatalf("start host %d: %v", host, err)
	}
	return n
}

func withoutJoin(c *Config) { c.Join, c.Expect = nil, 0 }

func (f fleet) trio() []*testNode {
	return f.growFrom(f.start(0, f.t.TempDir()))
}

// growFrom adds hosts 1 and 2.
func (f fleet) growFrom(first *testNode) []*testNode {
	nodes := []*testNode{first, f.start(1, f.t.TempDir()), f.start(2, f.t.TempDir())}
	awaitVoters(f.t, nodes)
	return nodes
}

func (f fleet) halt(nodes ...*testNode) {
	for _, n := range nodes {
		n.halt(f.t)
	}
}

// image copies the data directory of a node.
func (f fleet) image(n *testNode) string {
	dir := filepath.Join(f.t.TempDir(), "data")
	if err := copyLive(dataOf(n), dir); err != nil {
		f.t.Fatal(err)
	}
	return dir
}

// restore returns a data directory with a restored state.
func (f fleet) restore(state []byte, provisional bool) string {
	dir := f.t.TempDir()
	if _, err := restoreWith(dir, state, noStep, provisional); err != nil {
		f.t.Fatal(err)
	}
	return dir
}

// isolate drops all traffic of a host until heal.
func (f fleet) isolate(host int) {
	for other := range fleetSize {
		if other != host {
			pairs := [][2]string{{fleetIP(host), fleetIP(other)}, {fleetIP(other), fleetIP(host)}}
			f.t.host.net.set(pairs, func(l *link) { l.held = true })
		}
	}
}

func (f fleet) heal() { f.t.host.net.heal() }

// settle lets the nodes register and exchange reports.
func (f fleet) settle() { <-time.After(20 * time.Second) }

func (f fleet) wantRejected(host int, dir string, want error, text string) {
	f.t.Helper()
	_, err := f.try(host, dir)
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		f.t.Fatalf("start of host %d: got %v, want an error with %q", host, err, text)
	}
}

func (f fleet) wantExit(n *testNode, want error) {
	f.t.Helper()
	select {
	case <-n.ended:
	case <-time.After(time.Minute):
		f.t.Fatalf("node %s still runs", n.cfg.Name)
	}
	if !errors.Is(n.err, want) {
		f.t.Fatalf("node %s: got %v, want %v", n.cfg.Name, n.err, want)
	}
	n.halt(f.t)
}

// wantOneRegistry checks that the nodes keep running, and that all have the tag and a new push.
func (f fleet) wantOneRegistry(tag string, nodes ...*testNode) {
	f.t.Helper()
	f.settle()
	pushTag(f.t, nodes[0], "probe")
	for _, n := range nodes {
		eventually(f.t, n.cfg.Name+" is ready", func() error { return n.Ready(f.t.Context()) })
		if tags := readTags(f.t, n); tags[tag] == "" || tags["probe"] == "" {
			f.t.Errorf("node %s has the tags %q", n.cfg.Name, tags)
		}
	}
}
