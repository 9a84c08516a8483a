package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// logBuffer collects log lines for a test to inspect.
type logBuffer struct {
	mu  sync.Mutex
	all []string
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(bytes.TrimSpace(b)))
	return len(b), nil
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// has returns an error unless some line contains all the words.
func (l *logBuffer) has(words ...string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
search:
	for _, line := range l.all {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue search
			}
		}
		return nil
	}
	return fmt.Errorf("no line has %q", words)
}

func (l *logBuffer) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.all)
}

func TestJoinNeedsClusterIDIfTwoAreDiscovered(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		one := start(t, testConfig(t, nil))
		awaitVoters(t, []*testNode{one})
		two := start(t, testConfig(t, nil))
		awaitVoters(t, []*testNode{two})
		_, a := one.Addresses()
		_, b := two.Addresses()
		join := func(c *Config) { c.Join, c.Expect = []string{a, b}, 2 }
		undecided := startJoining(t, one, join)
		joined := false
		eventually(t, "it says that there are two, or joins one", func() error {
			err := undecided.Ready(t.Context())
			joined = err == nil
			if !joined && !strings.Contains(err.Error(), "discovered 2 clusters") {
				return err
			}
			return nil
		})
		undecided.halt(t)
		if joined {
			t.Fatal("the node joined one of the two clusters")
		}
		named := startJoining(t, one, func(c *Config) { join(c); c.ClusterID = two.ClusterID() })
		eventually(t, "it joins the one that is named", func() error { return named.Ready(t.Context()) })
		time.Sleep(time.Minute) // The other cluster's reports arrive.
		if err := named.Ready(t.Context()); err != nil {
			t.Errorf("the node has not stayed in the named cluster: %v", err)
		}
		if named.ClusterID() != two.ClusterID() || one.raft.isMember(named.id) {
			t.Errorf("it is of cluster %s", named.ClusterID())
		}
	})
}

// TestForeignGossipIsIgnored sends garbage, and gossip with another secret or cluster name.
func TestForeignGossipIsIgnored(t *testing.T) {
	logged := &logBuffer{}
	cfg := testConfig(t, nil)
	cfg.Log = logged.logger()
	n := start(t, cfg)
	awaitVoters(t, []*testNode{n})
	_, gossip := n.Addresses()
	before := logged.count()
	for _, kind := range []string{"udp", "tcp"} {
		for i := range 200 {
			c, err := net.Dial(kind, gossip)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Write(bytes.Repeat([]byte{byte(i)}, 1+i*5)) // the node may not read it
			_ = c.Close()
		}
	}
	for _, change := range []func(*Config){
		func(c *Config) { c.Secrets = []string{"another-" + testSecret} },
		func(c *Config) { c.ClusterName = "another" },
	} {
		stranger := startJoining(t, n, change)
		eventually(t, "the stranger has tried", func() error {
			if err := stranger.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "1 discovered") {
				return fmt.Errorf("got %w", err)
			}
			return nil
		})
		stranger.halt(t)
	}
	if p := n.gossip.Peers(); len(p) != 0 {
		t.Errorf("peers are %v", p)
	}
	eventually(t, "it serves", func() error { return n.Ready(t.Context()) })
	if more := logged.count() - before; more > 10 {
		logged.mu.Lock()
		defer logged.mu.Unlock()
		t.Errorf("%d lines in the log, the last: %s", more, logged.all[len(logged.all)-1])
	}
}

// TestNodeRepairsItsAddressBookEntry verifies that a node restores its address book entry after a copy of the node has
// overwritten it, for example during a pause.
func TestNodeRepairsItsAddressBookEntry(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		own := nodes[1].registration.row()
		is := func(want *metav1.Node) func() error {
			return func() error {
				for _, m := range nodes[0].roster.nodes() {
					if m.GetId() == own.GetId() && proto.Equal(m, want) {
						return nil
					}
				}
				return errors.New("not yet")
			}
		}
		eventually(t, "the address book has it as it is", is(own)) // otherwise the node would keep rewriting it
		copied := proto.CloneOf(own)
		copied.Name, copied.Address, copied.BootId = "a-copy", "127.0.0.1:1", "another"
		if _, err := nodes[0].Propose(t.Context(), systemCommand(nodes[0].id, &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: copied}}})); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the address book has it as it is again", is(own))
	})
}

// TestNewerCopyOfNodeStops starts a copy of a node in isolation and then connects it to the cluster.
func TestNewerCopyOfNodeStops(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[1], "old")
		f.isolate(3)
		twin := f.start(3, f.image(nodes[1]))
		f.heal()
		f.wantExit(twin, ErrDeparted)
		f.wantOneRegistry("old", nodes...)
	})
}

func TestMixedDataDirIsRejected(t *testing.T) {
	simulated(t, func(t testing.TB) {
		n := start(t, testConfig(t, nil))
		awaitVoters(t, []*testNode{n})
		cfg := n.cfg
		n.halt(t)
		path := filepath.Join(cfg.DataDir, "node.json")
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, bytes.ReplaceAll(text, []byte(n.ClusterID()), []byte("0123")), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := tryStart(t, cfg); err == nil || !strings.Contains(err.Error(), "mixes files of two nodes") {
			t.Errorf("got %v", err)
		}
	})
}

func TestATruncatedLogIsRefusedWithWhatToDo(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		roundTrip(t, nodes[0], nodes[1], "kept:1")
		_, followers := leaderOf(t, nodes)
		cfg := followers[0].cfg
		followers[0].halt(t)
		logs, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(cfg.DataDir, "raft"), Fail: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatal(err)
		}
		last, err := logs.LastIndex()
		if err := errors.Join(err, logs.DeleteRange(last-2, last), logs.Close()); err != nil {
			t.Fatal(err)
		}
		cfg.Dial = nil
		if _, err := tryStart(t, cfg); err == nil || !strings.Contains(err.Error(), "empty its data directory and let it join as a new node") {
			t.Errorf("got %v", err)
		}
	})
}
