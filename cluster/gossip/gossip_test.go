package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"
)

// keys returns one key for each given byte.
func keys(of ...byte) (all [][]byte) {
	for _, secret := range of {
		all = append(all, bytes.Repeat([]byte{secret}, 32))
	}
	return all
}

// isID is a simplified check for node IDs.
func isID(s string) bool { return s != "" && !strings.ContainsAny(s, "./") }

// eventually retries check until it succeeds. The timeout is long enough for a busy machine.
func eventually(t testing.TB, description string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", description, err)
		}
	}
}

// gossiper is a running Gossip. stop shuts it down and waits.
type gossiper struct {
	*Gossip
	t    *testing.T
	stop func()
}

func startGossip(t *testing.T, cfg Config, join func() []string) *gossiper {
	t.Helper()
	if cfg.Listen == "" {
		cfg.Listen = "127.0.0.1:0"
	}
	if cfg.Keys == nil {
		cfg.Keys = keys(1)
	}
	if cfg.Meta.NodeAddr == "" {
		cfg.Meta.NodeAddr = "127.0.0.1:7947"
	}
	cfg.Log, cfg.IsNodeID = slog.New(slog.DiscardHandler), isID
	g, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- g.Run(ctx, join) }()
	s := &gossiper{Gossip: g, t: t}
	stopped := false
	s.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(s.stop)
	return s
}

// waitFor waits until ok accepts the list of peers.
func (g *gossiper) waitFor(description string, ok func([]Peer) bool) {
	g.t.Helper()
	limit := time.After(time.Minute)
	for !ok(g.Peers()) {
		select {
		case <-g.Changed():
		case <-limit:
			g.t.Fatalf("%s: never %s; peers are %+v", g.cfg.NodeID, description, g.Peers())
		}
	}
}

func joinEntriesOf(to ...*gossiper) func() []string {
	return func() []string {
		var entries []string
		for _, g := range to {
			entries = append(entries, g.Addr().String())
		}
		return entries
	}
}

func noJoinEntries() []string { return nil }

func hasPeers(n ...string) func([]Peer) bool {
	return func(peers []Peer) bool {
		var got []string
		for _, p := range peers {
			got = append(got, p.ID)
		}
		return strings.Join(got, " ") == strings.Join(n, " ")
	}
}

func TestNodesFindEachOtherThroughOneAddress(t *testing.T) {
	t.Parallel()
	a := startGossip(t, Config{NodeID: "a", Label: "x"}, noJoinEntries)
	b := startGossip(t, Config{NodeID: "b", Label: "x", Meta: PeerMeta{NodeAddr: ":9001", Name: "bee", ClusterID: "c1", Incarnation: 3, MinVersion: 1, MaxVersion: 2, Release: "v1"}}, joinEntriesOf(a))
	c := startGossip(t, Config{NodeID: "c", Label: "x"}, joinEntriesOf(a))
	a.waitFor("saw both", hasPeers("b", "c"))
	b.waitFor("saw both", hasPeers("a", "c"))
	c.waitFor("saw both", hasPeers("a", "b"))
	want := Peer{ID: "b", GossipAddr: b.Addr(), PeerMeta: PeerMeta{NodeAddr: "127.0.0.1:9001", Name: "bee", ClusterID: "c1", Incarnation: 3, MinVersion: 1, MaxVersion: 2, Release: "v1"}}
	if got := c.Peers()[1]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if addr, ok := c.Resolve("b"); addr != "127.0.0.1:9001" || !ok {
		t.Errorf("resolved to %q, %v", addr, ok)
	}
	if _, ok := c.Resolve("c"); ok {
		t.Error("a node resolves itself")
	}

	eventually(t, "another one was told", func() error { return b.UpdateMeta(PeerMeta{NodeAddr: ":9002", ClusterID: "c2"}) })
	c.waitFor("heard the news", func([]Peer) bool { addr, _ := c.Resolve("b"); return addr == "127.0.0.1:9002" })

	if err := b.Leave(time.Minute); err != nil {
		t.Fatal(err)
	}
	b.stop()
	c.waitFor("saw b leave", hasPeers("a"))
	a.waitFor("saw b leave", hasPeers("c"))

	// Restart the same node on another port.
	restarted := startGossip(t, Config{NodeID: "b", Label: "x"}, joinEntriesOf(a))
	c.waitFor("saw b come back", func(peers []Peer) bool { return hasPeers("a", "b")(peers) && peers[1].GossipAddr == restarted.Addr() })
}

func TestANodeThatCrashedIsFoundAtItsNewAddress(t *testing.T) {
	t.Parallel()
	a := startGossip(t, Config{NodeID: "a"}, noJoinEntries)
	b := startGossip(t, Config{NodeID: "b"}, joinEntriesOf(a))
	a.waitFor("saw b", hasPeers("b"))
	b.stop() // without announcing it
	restarted := startGossip(t, Config{NodeID: "b", Meta: PeerMeta{NodeAddr: "127.0.0.1:9009"}}, joinEntriesOf(a))
	a.waitFor("followed b", func(peers []Peer) bool { return hasPeers("b")(peers) && peers[0].GossipAddr == restarted.Addr() })
	if addr, _ := a.Resolve("b"); addr != "127.0.0.1:9009" {
		t.Errorf("resolved to %s", addr)
	}
}

func TestJoinIsRetriedUntilAddressesRespond(t *testing.T) {
	t.Parallel()
	a := startGossip(t, Config{NodeID: "a"}, noJoinEntries)
	asked := make(chan struct{}, 1)
	var turn int
	b := startGossip(t, Config{NodeID: "b"}, func() []string {
		if turn++; turn == 1 {
			asked <- struct{}{}
			return []string{"127.0.0.1:1", "no such host:1", ""} // no listener, malformed, empty
		}
		return []string{a.Addr().String()}
	})
	<-asked
	b.waitFor("found a", hasPeers("a"))
}

func TestDifferentSecretOrLabelIsRejected(t *testing.T) {
	t.Parallel()
	a := startGossip(t, Config{NodeID: "a", Label: "x"}, noJoinEntries)
	for _, cfg := range []Config{
		{NodeID: "b", Label: "x", Keys: keys(2)},
		{NodeID: "c", Label: "y"},
	} {
		g := startGossip(t, cfg, noJoinEntries)
		if err := g.joinEntries(t.Context(), []string{a.Addr().String()}); err == nil {
			t.Errorf("%s made contact", cfg.NodeID)
		}
		if len(g.Peers()) > 0 {
			t.Errorf("%s sees %+v", cfg.NodeID, g.Peers())
		}
	}
	if len(a.Peers()) > 0 {
		t.Errorf("sees %+v", a.Peers())
	}
}

func TestKeyRotationKeepsContact(t *testing.T) {
	t.Parallel()
	both := keys(1, 2)
	a := startGossip(t, Config{NodeID: "a"}, noJoinEntries)
	b := startGossip(t, Config{NodeID: "b"}, joinEntriesOf(a))
	a.waitFor("saw b", hasPeers("b"))
	for _, accepted := range [][][]byte{both, {both[1], both[0]}, both[1:]} {
		for _, g := range []*gossiper{a, b} {
			if err := g.SetKeys(accepted); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "they talk", func() error {
			_, err := b.list.Join([]string{a.Addr().String()})
			return err
		})
	}
	if n := len(a.keyring.GetKeys()); n != 1 {
		t.Errorf("%d keys are left", n)
	}
	old := startGossip(t, Config{NodeID: "c"}, noJoinEntries)
	if err := old.joinEntries(t.Context(), []string{a.Addr().String()}); err == nil {
		t.Error("the old key is still heard")
	}
}

func TestOversizedMetadataIsRejected(t *testing.T) {
	cfg := Config{NodeID: "a", Listen: "127.0.0.1:0", Keys: keys(1), IsNodeID: isID, Log: slog.New(slog.DiscardHandler)}
	cfg.Meta = PeerMeta{Name: strings.Repeat("n", 600)}
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "must be at most 512: shorten the name (600 bytes)") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidMembersAreRejected(t *testing.T) {
	good := memberlist.Node{Name: "b", Addr: []byte{127, 0, 0, 1}, Port: 1, Meta: []byte(`{"a":"h:1"}`)}
	g := &Gossip{cfg: Config{IsNodeID: isID}}
	if _, err := g.parsePeer(&good); err != nil {
		t.Fatal(err)
	}
	for description, corrupt := range map[string]func(*memberlist.Node){
		"id":         func(n *memberlist.Node) { n.Name = "../b" },
		"address":    func(n *memberlist.Node) { n.Addr = nil },
		"no meta":    func(n *memberlist.Node) { n.Meta = nil },
		"bad meta":   func(n *memberlist.Node) { n.Meta = []byte(`{"a":7}`) },
		"no port":    func(n *memberlist.Node) { n.Meta = []byte(`{"a":"host"}`) },
		"no address": func(n *memberlist.Node) { n.Meta = []byte(`{}`) },
	} {
		bad := good
		corrupt(&bad)
		if p, err := g.parsePeer(&bad); err == nil {
			t.Errorf("%s: got %+v", description, p)
		}
	}
}

func TestJoinEntriesMayLeaveOutThePort(t *testing.T) {
	for entry, want := range map[string]string{
		"10.0.0.1":         "10.0.0.1 7946",
		"10.0.0.1:99":      "10.0.0.1 99",
		"pontoon.svc":      "pontoon.svc 7946",
		"pontoon.svc:7000": "pontoon.svc 7000",
		"fd00::1":          "fd00::1 7946",
		"[fd00::1]":        "fd00::1 7946",
		"[fd00::1]:1":      "fd00::1 1",
		"":                 "",
		":1":               "",
		"h:0":              "",
		"h:65536":          "",
		"h:x":              "",
		"h:1:2":            "",
	} {
		host, port, err := splitJoin(entry)
		got := ""
		if err == nil {
			got = host + " " + netip.AddrPortFrom(netip.IPv4Unspecified(), port).String()[len("0.0.0.0:"):]
		}
		if got != want {
			t.Errorf("%q: got %q (%v), want %q", entry, got, err, want)
		}
	}
}

func TestGossipLeavesNoGoroutineBehind(t *testing.T) {
	before := goleak.IgnoreCurrent()
	a := startGossip(t, Config{NodeID: "a"}, noJoinEntries)
	b := startGossip(t, Config{NodeID: "b"}, joinEntriesOf(a))
	a.waitFor("saw b", hasPeers("b"))
	b.stop()
	a.stop()
	// memberlist's streams end when the peer is gone or after TCPTimeout. Probes have their own timeout.
	eventually(t, "all have ended", func() error { return goleak.Find(before) })
}
