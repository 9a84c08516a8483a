package cluster

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// haltAll halts all nodes and returns configurations with which they can be restarted.
func haltAll(t testing.TB, nodes []*testNode) (cfgs []Config) {
	t.Helper()
	for _, n := range nodes {
		cfg := n.cfg
		n.halt(t)
		cfg.Dial, cfg.Join, cfg.Expect = nil, nil, 0
		cfgs = append(cfgs, cfg)
	}
	return cfgs
}

func mustRecover(t testing.TB, dir string) Standing {
	t.Helper()
	r, err := OpenRecovery(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil {
		t.Fatal(err)
	}
	return r.Standing
}

func TestRecoveryKeepsLogAndRejectsOldMembers(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		roundTrip(t, nodes[0], nodes[1], "before:1")
		cluster := nodes[0].ClusterID()
		cfgs := haltAll(t, nodes)

		r, err := OpenRecovery(cfgs[0].DataDir)
		if err != nil {
			t.Fatal(err)
		}
		before := r.Standing
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		if len(before.Voters) != 3 || before.LastIndex < before.Applied || before.LastTerm == 0 || before.ClusterID != cluster || before.Incarnation != 1 {
			t.Errorf("it stands at %+v", before)
		}
		// Recovery also commits an entry that was never acknowledged.
		appendOffline(t, cfgs[0].DataDir, before, putNode("y", "never acknowledged:1"))
		after := mustRecover(t, cfgs[0].DataDir)
		if after.Incarnation != 2 || len(after.Voters) != 1 || after.LastTerm <= before.LastTerm {
			t.Errorf("recovered, it stands at %+v", after)
		}

		alone := start(t, cfgs[0])
		awaitVoters(t, []*testNode{alone})
		for id, want := range map[string]string{"y": "never acknowledged:1"} {
			if got, err := addressOf(t.Context(), alone, id); err != nil || got != want {
				t.Errorf("row %s reads %q, %v", id, got, err)
			}
		}
		system, err := alone.System()
		if err != nil || system.GetIncarnation() != 2 || alone.dir.currentIdentity().Incarnation != 2 || system.GetClusterId() != cluster {
			t.Errorf("the state says %v, %v", system, err)
		}
		if term := alone.raft.current().CurrentTerm(); term <= after.LastTerm {
			t.Errorf("it leads in term %d, the log ends in %d", term, after.LastTerm)
		}

		// The two old members must stop although they form a majority of the old cluster. New nodes can join.
		time.Sleep(time.Second) // A member that starts at the same instant as the recovered node takes the recovery for a drill.
		_, gossip := alone.Addresses()
		for _, cfg := range cfgs[1:] {
			cfg.Join, cfg.Expect = []string{gossip}, 3
			old := start(t, cfg)
			select {
			case <-old.ended:
			case <-time.After(time.Minute):
				t.Fatal("an old member runs on")
			}
			if !errors.Is(old.err, ErrDeparted) || !strings.Contains(old.err.Error(), "recovered without it") || !strings.Contains(old.err.Error(), "empty the data directory") {
				t.Errorf("it ended with %v", old.err)
			}
			if old.dir.currentIdentity().Departed != nil {
				t.Error("a recovery that may be a drill has rejected the data directory permanently")
			}
		}
		fresh := startJoining(t, alone, asIs)
		eventually(t, "a new node joins", func() error { return fresh.Ready(t.Context()) })
		if fresh.dir.currentIdentity().Incarnation != 2 {
			t.Errorf("the new node has incarnation %d", fresh.dir.currentIdentity().Incarnation)
		}
		roundTrip(t, fresh, alone, "after:1")
	})
}

// appendOffline appends an entry to the log of a stopped node.
func appendOffline(t testing.TB, dir string, s Standing, c *metav1.Command) {
	t.Helper()
	r, err := OpenRecovery(dir)
	if err != nil {
		t.Fatal(err)
	}
	data, err := ledger.EncodeEntry(0, 0, c)
	if err != nil {
		t.Fatal(err)
	}
	err = r.logs.StoreLog(&raft.Log{Index: s.LastIndex + 1, Term: s.LastTerm, Type: raft.LogCommand, Data: data})
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
}

// brokenLog fails writes of entries or of the term.
type brokenLog struct {
	raftlog.Disk
	entries, term bool
}

var errBroken = errors.New("broken by the test")

func (b brokenLog) StoreLogs(l []*raft.Log) error {
	if b.entries {
		return errBroken
	}
	return b.Disk.StoreLogs(l)
}

func (b brokenLog) SetUint64(k []byte, v uint64) error {
	if b.term {
		return errBroken
	}
	return b.Disk.SetUint64(k, v)
}

// TestInterruptedRecoveryCanBeRepeated interrupts a recovery before each of its steps.
func TestInterruptedRecoveryCanBeRepeated(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		roundTrip(t, nodes[0], nodes[1], "kept:1")
		cfg := haltAll(t, nodes)[0]
		for _, broken := range []brokenLog{{term: true}, {entries: true}} {
			r, err := OpenRecovery(cfg.DataDir)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.logs.Close(); err != nil {
				t.Fatal(err)
			}
			r.logs, err = raftlog.Open(raftlog.Config{Dir: filepath.Join(cfg.DataDir, "raft"), Fail: func(error) {}, Disk: func(disk raftlog.Disk) raftlog.Disk {
				broken.Disk = disk
				return broken
			}})
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Recover(time.Now()); !errors.Is(err, errBroken) {
				t.Fatalf("got %v", err)
			}
			if err := r.Close(); err != nil {
				t.Fatal(err)
			}
			// After an incomplete recovery, the node is still one of three voters and cannot proceed alone.
			n := start(t, cfg)
			if n.Ready(t.Context()) == nil || len(voters(n.raft.configuration())) != 3 {
				t.Error("half a recovery decides alone")
			}
			n.halt(t)
		}
		if got := mustRecover(t, cfg.DataDir).Incarnation; got != 3 {
			t.Errorf("incarnation %d, expected 3: one for each time that was begun", got)
		}
		alone := start(t, cfg)
		awaitVoters(t, []*testNode{alone})
		system, err := alone.System()
		if err != nil || system.GetIncarnation() != 3 {
			t.Errorf("the state says %v, %v", system, err)
		}
		roundTrip(t, alone, alone, "alone:1")
	})
}

func TestUnsafeRecoveryIsRejected(t *testing.T) {
	simulated(t, func(t testing.TB) {
		n := start(t, testConfig(t, nil))
		awaitVoters(t, []*testNode{n})
		if _, err := OpenRecovery(n.cfg.DataDir); err == nil || !strings.Contains(err.Error(), "another process uses it") {
			t.Errorf("of a node that runs: %v", err)
		}
		if _, err := OpenRecovery(t.TempDir()); err == nil || !strings.Contains(err.Error(), "check for a node in") {
			t.Errorf("of nothing: %v", err)
		}
		cfg := testConfig(t, nil)
		cfg.Join, cfg.Expect = []string{"127.0.0.1:1"}, 3
		waiting := start(t, cfg)
		waiting.halt(t)
		if _, err := OpenRecovery(waiting.Node.cfg.DataDir); err == nil || !strings.Contains(err.Error(), "belongs to no cluster yet") {
			t.Errorf("of a node without a cluster: %v", err)
		}
	})
}

// TestARecoveryByANewerReleaseRaisesTheVersion verifies that recovery raises the command version, although the address book does
// not know that the node was upgraded. Recovery logs a command that the old version lacks, so a node of the older release must
// not be admitted.
func TestARecoveryByANewerReleaseRaisesTheVersion(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, asVersion1, func(*Node) {})
		awaitMembers(t, nodes, nil)
		cfg := haltAll(t, nodes)[0]
		mustRecover(t, cfg.DataDir)
		cfg.minVersion, cfg.maxVersion = 0, 0
		alone := start(t, cfg)
		eventually(t, "ready", func() error { return alone.Ready(t.Context()) })
		if system, err := alone.System(); err != nil || system.GetVersion() != CommandVersion || system.GetIncarnation() != 2 {
			t.Errorf("the cluster is %v, %v", system, err)
		}
	})
}

func TestNextLifeIncludesItsPredecessor(t *testing.T) {
	first, apart := nextLife("", true, time.Now()), nextLife("", true, time.Now())
	if first == apart || strings.Contains(first, ".") {
		t.Errorf("two lives that begin apart are %s and %s", first, apart)
	}
	life := first
	for i := range 20 {
		next := nextLife(life, i%2 == 0, time.Now())
		if len(next) > 255 || !strings.Contains(next, life[strings.LastIndexByte(life, '.')+1:]+".") {
			t.Fatalf("recovery %d made %s of %s", i, next, life)
		}
		life = next
	}
}
