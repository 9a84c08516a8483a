package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestMain(m *testing.M) {
	code := m.Run()
	// memberlist's Shutdown does not wait for running probes or streams. They end by their own timeouts.
	probe := goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode")
	for until := time.Now().Add(time.Minute); code == 0; {
		err := goleak.Find(probe)
		if err == nil {
			break
		}
		if time.Now().After(until) {
			fmt.Fprintln(os.Stderr, "goroutines are left:", err)
			code = 1
		}
	}
	os.Exit(code)
}

const testSecret = "correct-horse-battery-staple-0123456789abcdef"

// testMark is an in-memory ownership marker.
type testMark struct {
	mu           sync.Mutex
	owner, epoch string
}

func (m *testMark) Claim(_ context.Context, id, epoch string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.owner != "" && m.owner != id {
		return errors.New("precondition failed")
	}
	m.owner, m.epoch = id, epoch
	return nil
}

func (m *testMark) Owner(context.Context) (string, string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.owner, m.epoch, nil
}

// testNode is a Node that runs in the test process.
type testNode struct {
	*Node
	cfg   Config
	stop  context.CancelFunc
	ended chan struct{}
	err   error // valid once ended is closed
}

// testLog returns a logger that prints to the test's output if PONTOON_TEST_LOG is set to a numeric slog level.
func testLog(t testing.TB) *slog.Logger {
	level, err := strconv.Atoi(os.Getenv("PONTOON_TEST_LOG"))
	if err != nil {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.Level(level)}))
}

// network can isolate nodes. It identifies both ends of a connection by their listen addresses.
type network struct {
	dial  func(context.Context, string) (net.Conn, error)
	mu    sync.Mutex
	cut   map[string]bool
	conns map[net.Conn][2]string
}

func newNetwork(t testing.TB) *network {
	return &network{dial: dialOf(t), cut: map[string]bool{}, conns: map[net.Conn][2]string{}}
}

// setAddress stores a node's address in own, synchronized with dials that may already be running.
func (w *network) setAddress(own *string, address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*own = address
}

// dialer returns the dial function for the node whose address is *from.
func (w *network) dialer(from *string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		w.mu.Lock()
		blocked := w.cut[*from] || w.cut[to]
		w.mu.Unlock()
		if blocked {
			return nil, errors.New("cut off by the test")
		}
		c, err := w.dial(ctx, to)
		if err != nil {
			return nil, err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.cut[*from] || w.cut[to] { // isolated during the dial
			_ = c.Close()
			return nil, errors.New("cut off by the test")
		}
		w.conns[c] = [2]string{*from, to}
		return c, nil
	}
}

// isolate closes a node's connections and rejects new ones.
func (w *network) isolate(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut[address] = true
	for c, ends := range w.conns {
		if ends[0] == address || ends[1] == address {
			_ = c.Close() // its owner may have closed it already
		}
	}
}

func (w *network) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cut)
}

// testConfig returns a configuration with three times the production Raft timeouts, so that a busy machine does not cause
// elections, and with shorter background intervals. Hold covers a slow election; tests of that wait set a shorter one.
func testConfig(t testing.TB, mark Mark) Config {
	c := Config{
		DataDir: t.TempDir(), Listen: "127.0.0.1:0", GossipListen: "127.0.0.1:0", Secrets: []string{testSecret},
		Settings: meta.DefaultSettings(), Mark: mark, Log: testLog(t), Hold: 30 * time.Second,
		TimeScale: 3, intervalScale: 0.4, stabilizationTime: time.Second,
		orphanTimeout: time.Hour, // tests write rows without members, which must survive a slow run
	}
	if b, simulated := t.(*bubble); simulated {
		c.TimeScale, c.commitTimeout = 1, 40*time.Millisecond
		b.place(&c)
	}
	return c
}

// start opens and runs a node, and stops it when the test ends.
func start(t testing.TB, cfg Config) *testNode {
	t.Helper()
	r, err := tryStart(t, cfg)
	if err != nil {
		t.Fatalf("open node: %v", err)
	}
	return r
}

func tryStart(t testing.TB, cfg Config) (*testNode, error) {
	t.Helper()
	return startWith(t, cfg, func(*Node) {})
}

// startWith is like tryStart, but calls change between Open and Run.
func startWith(t testing.TB, cfg Config, change func(*Node)) (*testNode, error) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	if b, simulated := t.(*bubble); simulated {
		b.place(&cfg)
	}
	n, err := Open(t.Context(), cfg)
	// A node that restarts at its old address may have to wait until another test has released the port.
	for until := time.Now().Add(3 * time.Minute); err != nil && strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) && time.Now().Before(until); {
		<-time.After(50 * time.Millisecond)
		n, err = Open(t.Context(), cfg)
	}
	if err != nil {
		return nil, err
	}
	change(n)
	ctx, stop := context.WithCancel(context.Background())
	r := &testNode{Node: n, cfg: cfg, stop: stop, ended: make(chan struct{})}
	go func() {
		defer close(r.ended)
		r.err = n.Run(ctx)
	}()
	t.Cleanup(func() { r.halt(t) })
	return r, nil
}

// halt stops the node without stepping down. It is idempotent.
func (r *testNode) halt(t testing.TB) {
	t.Helper()
	r.stop()
	select {
	case <-r.ended:
	case <-time.After(time.Minute):
		t.Fatalf("node %s does not end", r.id)
	}
	if r.cfg.DataDir == "" {
		return
	}
	if err := r.Close(); err != nil {
		t.Errorf("close node %s: %v", r.id, err)
	}
	r.cfg.DataDir = ""
}

// restart halts the node and starts a new one on the same data directory, at new addresses.
func (r *testNode) restart(t testing.TB, join ...string) *testNode {
	t.Helper()
	cfg := r.cfg
	r.halt(t)
	if join != nil {
		cfg.Join = join
	}
	return start(t, cfg)
}

// trio starts a cluster of three nodes and waits until all are ready voters.
func trio(t testing.TB) []*testNode {
	t.Helper()
	return form(t, 3, &testMark{})
}

// form starts a cluster of expect new nodes.
func form(t testing.TB, expect int, mark Mark) []*testNode {
	t.Helper()
	nodes, _ := formWith(t, expect, mark, func(int, *Config) {}, func(*Node) {})
	return nodes
}

// formWith is like form, but lets the test change each node before it runs, and also returns the network.
func formWith(t testing.TB, expect int, mark Mark, configure func(int, *Config), change func(*Node)) ([]*testNode, *network) {
	t.Helper()
	wires := newNetwork(t)
	nodes := make([]*testNode, expect)
	var join []string
	for i := range nodes {
		cfg := testConfig(t, mark)
		cfg.Name, cfg.Expect, cfg.Join = fmt.Sprintf("n%d", i), expect, join
		if i == 0 && expect > 1 {
			cfg.Join = []string{"127.0.0.1:1"} // a dead address: the other nodes contact this one
		}
		own := new(string)
		cfg.Dial = wires.dialer(own)
		configure(i, &cfg)
		var err error
		if nodes[i], err = startWith(t, cfg, func(n *Node) { wires.setAddress(own, n.advertise); change(n) }); err != nil {
			t.Fatalf("open node: %v", err)
		}
		_, gossip := nodes[i].Addresses()
		join = append(join, gossip)
	}
	awaitVoters(t, nodes)
	return nodes, wires
}

// awaitVoters waits until every node is ready and a voter.
func awaitVoters(t testing.TB, nodes []*testNode) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, "node "+n.id+" is ready", func() error { return n.Ready(t.Context()) })
	}
	eventually(t, "all vote", func() error {
		for _, n := range nodes {
			if v := voters(n.raft.configuration()); len(v) != len(nodes) {
				return fmt.Errorf("%s knows the voters %v", n.id, v)
			}
		}
		return nil
	})
}

// eventually polls check until it returns nil, and fails the test after a timeout.
func eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(3 * time.Minute) // longer than the default of cluster.dead.replace
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
		<-time.After(5 * time.Millisecond)
	}
}

func leaderOf(t testing.TB, nodes []*testNode) (leader *testNode, followers []*testNode) {
	t.Helper()
	eventually(t, "one node leads", func() error {
		leader, followers = nil, nil
		for _, n := range nodes {
			if n.term.opened.Load() != nil {
				leader = n
			} else {
				followers = append(followers, n)
			}
		}
		if leader == nil || len(followers) != len(nodes)-1 {
			return errors.New("none, or several")
		}
		return nil
	})
	return leader, followers
}

// mustWrite commits an idempotent command, and retries after a leader change. Tests that require
// requests never to fail use load instead.
func mustWrite(t testing.TB, n *testNode, c *metav1.Command) {
	t.Helper()
	eventually(t, "write on "+n.id, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := n.Propose(ctx, proto.CloneOf(c))
		if k := meta.KindOf(err); err != nil && k != metav1.Kind_KIND_UNAVAILABLE && k != metav1.Kind_KIND_OUTCOME_UNKNOWN {
			t.Fatalf("write on %s: %v", n.id, err)
		}
		return err
	})
}

// putNode returns a small write to the address book, which addressOf can read back.
func putNode(id, address string) *metav1.Command {
	return &metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "test", Method: "system"}},
		Kind:     &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: &metav1.Node{Id: id, Address: address}}},
	}
}

// addressOf reads a node's address from the address book with a linearizable read.
func addressOf(ctx context.Context, n *testNode, id string) (string, error) {
	var at string
	err := n.View(ctx, meta.Read{}, func(v *meta.View) error {
		nodes, err := v.Nodes()
		for _, m := range nodes {
			if m.GetId() == id {
				at = m.GetAddress()
			}
		}
		return err
	})
	return at, err
}

// dataOf returns a node's data directory, even after halt.
func dataOf(n *testNode) string { return n.Node.cfg.DataDir }

func raftID(n *testNode) raft.ServerID           { return raft.ServerID(n.id) }
func raftAddress(n *testNode) raft.ServerAddress { return raft.ServerAddress(n.id) }

const (
	secretA = "the first secret, for tests only, of enough characters"
	secretB = "the second secret, for tests only, of enough characters"
)

func mustTrust(t testing.TB, nodeID string, secrets ...string) *trust.Trust {
	t.Helper()
	tr, err := trust.New(secrets, nodeID, nil)
	if err != nil {
		t.Fatal(err)
	}
	return tr
}
