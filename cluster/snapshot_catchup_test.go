package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
)

// awaitSameState waits until all nodes have the same state at the same index.
func awaitSameState(t testing.TB, nodes ...*testNode) {
	t.Helper()
	eventually(t, "all have the same state", func() error {
		index, sum := nodes[0].State()
		for _, n := range nodes[1:] {
			at, other := n.State()
			if at != index {
				return fmt.Errorf("%s is at %d, %s at %d", nodes[0].id, index, n.id, at)
			}
			if !bytes.Equal(sum, other) {
				t.Fatalf("at %d the states of %s and %s differ: %x, %x", at, nodes[0].id, n.id, sum, other)
			}
		}
		return nil
	})
}

// smallLogs makes nodes compact early.
func smallLogs(_ int, c *Config) { c.LogBytes = 128 << 10 }

// leaveFollowerBehind halts a follower and writes until the entries that it lacks are compacted on all other nodes. back
// is the configuration that restarts the follower at its old addresses.
func leaveFollowerBehind(t testing.TB, nodes []*testNode) (leader, rest, away *testNode, back Config) {
	t.Helper()
	leader, followers := leaderOf(t, nodes)
	rest, away = followers[0], followers[1]
	lacks := away.raft.current().LastIndex()
	_, gossip := leader.Addresses()
	back = away.cfg
	back.Listen, back.GossipListen, back.Join = away.advertise, away.gossip.Addr().String(), []string{gossip}
	away.halt(t)
	fill(t, leader, 400<<10)
	eventually(t, "the logs begin after what it has", func() error {
		for _, n := range []*testNode{leader, rest} {
			if first := positionOf(t, n.Node).first; first <= lacks+1 {
				return fmt.Errorf("%s holds entries from %d, the follower lacks %d", n.id, first, lacks+1)
			}
		}
		return nil
	})
	return leader, rest, away, back
}

// TestAFollowerThatMissedMoreThanTheLogHoldsConverges verifies that the follower installs a snapshot, becomes ready and continues
// its log.
func TestAFollowerThatMissedMoreThanTheLogHoldsConverges(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, smallLogs, func(*Node) {})
		leader, rest, _, cfg := leaveFollowerBehind(t, nodes)
		back := start(t, cfg)
		eventually(t, "it is ready", func() error { return back.Ready(t.Context()) })
		awaitSameState(t, leader, rest, back)
		mustWrite(t, back, putNode("after", "the.install:1"))
		awaitSameState(t, leader, rest, back)
		if got := positionOf(t, back.Node); got.first > got.witness+1 {
			t.Errorf("got %+v", got)
		}
		eventually(t, "no checkpoint is kept", func() error {
			if err := leader.outgoing.Sweep(0); err != nil {
				return err
			}
			if left, _ := filepath.Glob(filepath.Join(dataOf(leader), "outgoing", "*")); len(left) > 0 {
				return errors.New(strings.Join(left, " "))
			}
			return nil
		})
	})
}

// TestAFollowerKilledAtAnyStepOfAnInstallConverges kills a follower of a real cluster at each step of a snapshot install and
// restarts it from the files at that step.
func TestAFollowerKilledAtAnyStepOfAnInstallConverges(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"downloaded", "raft is down", "term is raised", "pointer is written", "state is swapped", "log is wiped", "stub is written"} {
		simulated(t, func(t testing.TB) {
			nodes, _ := formWith(t, 3, &testMark{}, smallLogs, func(*Node) {})
			leader, rest, away, cfg := leaveFollowerBehind(t, nodes)
			copied, killed := filepath.Join(t.TempDir(), "copy"), errors.New("killed by the test")
			live := dataOf(away)
			cfg.Step = func(name string) error {
				if name != step {
					return nil
				}
				return errors.Join(killed, copyLive(live, copied))
			}
			dying := start(t, cfg)
			<-dying.ended
			if !errors.Is(dying.err, killed) || errors.Is(dying.err, errNotCopied) {
				t.Fatalf("%s: the node ended with %v", step, dying.err)
			}
			dying.halt(t)
			cfg.DataDir, cfg.Step = copied, nil
			back := start(t, cfg)
			eventually(t, "it is ready", func() error { return back.Ready(t.Context()) })
			awaitSameState(t, leader, rest, back)
		})
	}
}

// TestADivergentFollowerConverges covers a follower with entries that no other node has, at indexes that the others have
// compacted.
func TestADivergentFollowerConverges(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, smallLogs, func(*Node) {})
		leader, rest, away, _ := leaveFollowerBehind(t, nodes)
		again := make([]Config, 3)
		for i, n := range []*testNode{leader, rest, away} {
			n.halt(t)
			again[i] = n.Node.cfg
		}
		// Simulate that the follower led a term and appended far more entries than the others have. The others know of
		// that term.
		term := leader.raft.current().CurrentTerm() + 1
		for i, cfg := range again {
			logs, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(cfg.DataDir, "raft"), Fail: func(err error) { t.Error(err) }})
			if err != nil {
				t.Fatal(err)
			}
			last, err := logs.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			for at := last + 1; i == 2 && at < last+1500; at++ {
				if err := logs.StoreLog(&raft.Log{Index: at, Term: term, Type: raft.LogCommand, Data: emptyEntry()}); err != nil {
					t.Fatal(err)
				}
			}
			if err := errors.Join(logs.SetUint64([]byte(raftlog.TermKey), term), logs.Close()); err != nil {
				t.Fatal(err)
			}
		}
		// The node with the longer log could win an election, so start the others first.
		one := start(t, again[0])
		_, gossip := one.Addresses()
		again[1].Join, again[2].Join = []string{gossip}, []string{gossip}
		two := start(t, again[1])
		leaderOf(t, []*testNode{one, two})
		back := start(t, again[2])
		eventually(t, "it is ready", func() error { return back.Ready(t.Context()) })
		awaitSameState(t, one, two, back)
		eventually(t, "what nobody else has is gone", func() error { // the state is installed before the log is wiped
			if got := positionOf(t, back.Node); got.last > got.applied+100 {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
	})
}

// TestANewNodeJoinsAClusterThatHasCompacted covers a node that never receives the first entries.
func TestANewNodeJoinsAClusterThatHasCompacted(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, smallLogs, func(*Node) {})
		leader, _ := leaderOf(t, nodes)
		fill(t, leader, 400<<10)
		eventually(t, "the first entry is gone", func() error {
			for _, n := range nodes {
				if positionOf(t, n.Node).first < 2 {
					return errors.New(n.id)
				}
			}
			return nil
		})
		cfg := testConfig(t, nil)
		_, gossip := leader.Addresses()
		cfg.Join, cfg.LogBytes = []string{gossip}, 128<<10
		fourth := start(t, cfg)
		eventually(t, "the fourth is ready", func() error { return fourth.Ready(t.Context()) })
		awaitSameState(t, append(nodes, fourth)...)
	})
}

// TestANewNodeDoesNotReplayALongLog covers a log that is far below its size limit. The leader keeps it for lagging nodes.
func TestANewNodeDoesNotReplayALongLog(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 2, &testMark{}, func(int, *Config) {}, func(*Node) {})
		leader, _ := leaderOf(t, nodes)
		for range maxJoinReplay + 10 {
			mustWrite(t, leader, putNode("filler", "filler:1"))
		}
		time.Sleep(2 * compactInterval) // simulated time
		cfg := testConfig(t, nil)
		_, gossip := leader.Addresses()
		cfg.Join = []string{gossip}
		joined := start(t, cfg)
		eventually(t, "the new node is ready", func() error { return joined.Ready(t.Context()) })
		awaitSameState(t, append(nodes, joined)...)
		if first := positionOf(t, joined.Node).first; first < maxJoinReplay {
			t.Errorf("the new node received the log from entry %d, want a snapshot", first)
		}
		if first := positionOf(t, leader.Node).first; first > maxJoinReplay/10 {
			t.Errorf("the leader's log begins at entry %d, want nearly all entries to be kept", first)
		}
	})
}
