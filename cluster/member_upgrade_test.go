package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// asVersion1 configures a node as a release that supports only command version 1.
func asVersion1(_ int, c *Config) { c.minVersion, c.maxVersion = 1, 1 }

// restartUpgraded restarts a node with the command versions of the current release.
func restartUpgraded(t testing.TB, n *testNode, join *testNode, change func(*Config)) *testNode {
	t.Helper()
	cfg := n.cfg
	n.halt(t)
	_, gossip := join.Addresses()
	cfg.minVersion, cfg.maxVersion, cfg.Dial, cfg.Join = 0, 0, nil, []string{gossip}
	cfg.upgradeAfter = 10 * time.Millisecond
	change(&cfg)
	again := start(t, cfg)
	// The node has a new address. If the next node moved before the cluster learned it, neither would find the other.
	eventually(t, "the address book has it where it is", func() error {
		for _, m := range join.roster.nodes() {
			if m.GetId() == again.id && m.GetAddress() == again.advertise {
				return nil
			}
		}
		return errors.New("not yet")
	})
	return again
}

func awaitVersion(t testing.TB, nodes []*testNode, want uint32) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, fmt.Sprintf("node %s has command version %d", n.id, want), func() error {
			if got := n.roster.version(); got != want {
				return fmt.Errorf("it has %d", got)
			}
			return nil
		})
	}
}

func TestTheVersionRisesOnceAllAreUpgraded(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, asVersion1, func(*Node) {})
		awaitVersion(t, nodes, 1)
		tooNew := &metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "x"}}}
		for i := range nodes {
			// The leader rejects the command from any node, because old nodes would stop when applying it (META-2).
			if _, err := nodes[i].Propose(t.Context(), proto.CloneOf(tooNew)); meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED ||
				!strings.Contains(err.Error(), "requires command version 2, the cluster has 1") {
				t.Errorf("node %d: %v", i, err)
			}
			raise := &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 2}}}
			if _, err := nodes[i].Propose(t.Context(), raise); meta.KindOf(err) != preconditionKind {
				t.Errorf("node %d: to raise too early: %v", i, err)
			}
		}
		for i := range nodes {
			nodes[i] = restartUpgraded(t, nodes[i], nodes[(i+1)%3], func(*Config) {})
			awaitVoters(t, nodes)
			if i < 2 && slices.ContainsFunc(nodes, func(n *testNode) bool { return n.roster.version() != 1 }) {
				t.Error("it rose too early")
			}
		}
		awaitVersion(t, nodes, CommandVersion)

		// A downgrade is rejected.
		cfg := nodes[0].cfg
		cfg.minVersion, cfg.maxVersion = 1, 1
		nodes[0].halt(t)
		if _, err := tryStart(t, cfg); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("the cluster has command version %d, this release supports 1 to 1: install", CommandVersion)) {
			t.Errorf("an old release on an upgraded directory: %v", err)
		}
		late := startJoining(t, nodes[1], func(c *Config) { asVersion1(0, c) })
		<-late.ended
		if !errors.Is(late.err, errRefused) || !strings.Contains(late.err.Error(), "install the release that the other nodes run") {
			t.Errorf("an old release that joins: %v", late.err)
		}
	})
}

func TestTheLogHasNoTailWhileAnOlderReleaseMayComeBack(t *testing.T) {
	t.Parallel()
	for version, want := range map[uint32]bool{logTailVersion - 1: false, logTailVersion: true} {
		simulated(t, func(t testing.TB) {
			nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.minVersion, c.maxVersion = 1, version }, func(*Node) {})
			awaitVersion(t, nodes, version)
			tail, err := os.ReadFile(filepath.Join(dataOf(nodes[0]), "raft", "log.tail"))
			if used := slices.ContainsFunc(tail, func(b byte) bool { return b != 0 }); err != nil || used != want {
				t.Errorf("version %d: the tail is used: %v, %v", version, used, err)
			}
		})
	}
}

func TestAManualUpgradeWaitsForFinalize(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		manual := func(c *Config) { c.ManualUpgrade = true }
		nodes, _ := formWith(t, 3, &testMark{}, func(i int, c *Config) { asVersion1(i, c); manual(c) }, func(*Node) {})
		for i := range 2 {
			nodes[i] = restartUpgraded(t, nodes[i], nodes[(i+1)%3], manual)
			awaitVoters(t, nodes)
		}
		eventually(t, "the old node alone is in the way", func() error {
			if leader, _ := leaderOf(t, nodes); leader == nodes[2] {
				_ = leader.StepDown(t.Context()) // an upgraded node must lead
				return errors.New("it leads")
			}
			_, _, err := nodes[0].Finalize(t.Context(), operator())
			if meta.KindOf(err) != preconditionKind || !strings.Contains(err.Error(), nodes[2].id) {
				return fmt.Errorf("got %w", err)
			}
			return nil
		})
		newer := startJoining(t, nodes[0], func(c *Config) { c.minVersion, c.maxVersion = 2, CommandVersion+1 })
		<-newer.ended
		if newer.err == nil || !strings.Contains(newer.err.Error(), "this release needs at least 2: install an intermediate release") {
			t.Errorf("a release that has forgotten version 1: %v", newer.err)
		}
		nodes[2] = restartUpgraded(t, nodes[2], nodes[0], manual)
		awaitVoters(t, nodes)
		awaitVersion(t, nodes, 1)
		var before, now uint32
		eventually(t, "all have said what they understand", func() (err error) {
			before, now, err = nodes[1].Finalize(t.Context(), operator())
			if err != nil {
				return fmt.Errorf("finalize: %w", err)
			}
			return nil
		})
		if before != 1 || now != CommandVersion {
			t.Errorf("finalized from %d to %d", before, now)
		}
		awaitVersion(t, nodes, CommandVersion)
		if before, now, err := nodes[2].Finalize(t.Context(), operator()); err != nil || before != CommandVersion || now != CommandVersion {
			t.Errorf("again: %d, %d, %v", before, now, err)
		}
	})
}
