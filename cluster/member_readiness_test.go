package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// parseMemberViews parses one member per word, in join order: l is the leader, v a voter, s a non-voter, c a node that
// has pledged to join, and V and S an unreachable voter and non-voter. An optional number sets the name; otherwise the
// name is unique.
func parseMemberViews(text string) []memberView {
	var all []memberView
	for i, word := range strings.Fields(text) {
		kind, name := word[:1], word[1:]
		if name == "" {
			name = fmt.Sprint("own", i)
		}
		all = append(all, memberView{id: fmt.Sprintf("%s%d", kind, i), name: "n" + name, voter: strings.Contains("lvV", kind), leader: kind == "l",
			healthy: !strings.Contains("VS", kind), pending: kind == "c"})
	}
	return all
}

func TestNewNodeWaitsForPendingVoterChanges(t *testing.T) {
	for _, c := range []struct {
		members, why string // why describes the last member
		most         int
		waits        string // empty if the node does not wait
	}{
		{"l", "it founded a cluster alone, or was restored", 5, ""},
		{"l v v", "it votes", 5, ""},
		{"l v s", "a third gets a vote", 5, "waiting to become a voter"},
		{"l s", "a second gets one", 5, "waiting to become a voter"},
		{"l s", "one votes, the rest stands by", 1, ""},
		{"l v v s", "the fourth of four stands by", 5, ""},
		{"l v v s s", "the fifth makes five voters", 5, "waiting to become a voter"},
		{"l v v s s", "three vote", 3, ""},
		{"l v v v v s", "five vote", 5, ""},
		{"l v1 V2 s2", "its disk was wiped", 5, "Unreachable or low on space: V2 n2"},
		{"l v1 V2 S2", "its disk was wiped, and it has not heard the leader for a while", 5, "Unreachable or low on space: V2 n2"},
		{"l v1 V2 v2", "it votes, its old self too: of four three must answer, and three do", 5, "one more failure could stop"},
		{"l v1 S2 v2", "its old self is a member and votes no more", 5, ""},
		{"l v1 v2", "its old self is forgotten", 5, ""},
		{"l v1 v2 V3 s3", "wiped, of four", 5, "Unreachable or low on space: V3 n3"},
		{"l v1 v2 V3 V4 s3 s4", "two were wiped, of five", 5, "Unreachable"},
		{"l v1 v2 v3 V4 v3 s4", "the other one of them does not vote yet", 5, "waiting"},
		{"l V2 v2", "of two there is nothing to win by taking the old vote away", 5, ""},
		{"l v V s", "a voter is down: this one gets its vote, or it comes back", 5, "cluster.dead.replace"},
		{"l v v v V s s", "another one gets the dead one's vote; until then two more failures are too many", 5, "other nodes"},
		{"l v V v", "a voter is down: of four three must answer", 5, "one more failure could stop"},
		{"l v v V v", "a voter is down, and nobody stands by for it", 5, ""},
		{"l v v S s", "one that stood by is down", 5, ""},
		{"l c c", "it founded, the others are on their way", 5, "other nodes"},
		{"c l c", "it is on its way itself", 5, "waiting for the member list"},
	} {
		members := parseMemberViews(c.members)
		reason := pendingVoterChange(members, members[len(members)-1].id, c.most)
		if c.members == "l c c" {
			reason = pendingVoterChange(members, members[0].id, c.most)
		}
		if (reason == "") != (c.waits == "") || !strings.Contains(reason, c.waits) {
			t.Errorf("%s of %d (%s): got %q, want %q", c.members, c.most, c.why, reason, c.waits)
		}
	}
}

// wipe halts a node and starts another on an empty disk under its name.
func wipe(t testing.TB, nodes []*testNode, lost int, change func(*Config)) *testNode {
	t.Helper()
	name := nodes[lost].cfg.Name
	nodes[lost].halt(t)
	return startJoining(t, nodes[(lost+1)%len(nodes)], func(c *Config) { c.Name = name; change(c) })
}

// TestRollingDiskReplacementKeepsData wipes every node in turn, including the leader, as soon as the previous one is ready. Data
// written before the first wipe must survive.
//
//test:norace
func TestRollingDiskReplacementKeepsData(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		awaitMembers(t, nodes, nil) // a founding member votes before its name is in the address book
		roundTrip(t, nodes[0], nodes[1], "before:1")
		leader, _ := leaderOf(t, nodes)
		first := slices.Index(nodes, leader)
		for turn := range nodes {
			lost := (first + turn) % len(nodes)
			nodes[lost] = wipe(t, nodes, lost, asIs)
			eventually(t, "the new node is ready", func() error { return nodes[lost].Ready(t.Context()) })
			config, _ := nodes[lost].roster.committedConfiguration()
			if v := voters(config); len(v) != len(nodes) || !slices.Contains(v, nodes[lost].id) {
				t.Fatalf("turn %d: ready while the voters are %v", turn, v)
			}
		}
		for _, n := range nodes {
			if at, err := addressOf(t.Context(), n, "x"); err != nil || at != "before:1" {
				t.Errorf("what was written at first is %q on %s: %v", at, n.id, err)
			}
		}
	})
}

// TestNewNodeWaitsForDeadVotersVote joins a node under a new name while a voter is dead. The node must count as started but not
// ready until it gets that vote, must report why, and must keep waiting after a restart.
func TestNewNodeWaitsForDeadVotersVote(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		slowly := func(c *Config) { c.DeadReplace = 10 * time.Second }
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { slowly(c) }, func(*Node) {})
		_, followers := leaderOf(t, nodes)
		dead := followers[0]
		dead.halt(t)
		alive := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == dead })
		fresh := startJoining(t, alive[0], slowly)
		for range 2 {
			eventually(t, "it says what it waits for", func() error {
				err := fresh.Ready(t.Context())
				if err == nil {
					t.Fatal("ready without a vote")
				}
				if !strings.Contains(err.Error(), "cluster.dead.replace") || !strings.Contains(err.Error(), dead.id) || !fresh.Started() ||
					!strings.Contains(fresh.Status(t.Context()).Phase, "waiting to become a voter") {
					return err
				}
				return nil
			})
			_, gossip := alive[1].Addresses()
			fresh = fresh.restart(t, gossip)
		}
		eventually(t, "it is ready", func() error { return fresh.Ready(t.Context()) })
		if config, _ := fresh.roster.committedConfiguration(); !slices.Contains(voters(config), fresh.id) || slices.Contains(voters(config), dead.id) {
			t.Errorf("ready while the voters are %v", voters(config))
		}
	})
}

// TestNonvoterRestartsWhileVoterIsDown restarts an established non-voter while a voter is down for the rest of the test.
func TestNonvoterRestartsWhileVoterIsDown(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		spare := startJoining(t, nodes[0], asIs)
		eventually(t, "the fourth is ready", func() error { return spare.Ready(t.Context()) })
		_, followers := leaderOf(t, nodes)
		followers[0].halt(t)
		_, gossip := followers[1].Addresses()
		spare = spare.restart(t, gossip)
		eventually(t, "it is ready again", func() error { return spare.Ready(t.Context()) })
		config, _ := spare.roster.committedConfiguration()
		if suffrage, member := suffrageOf(config, spare.id); !member || suffrage == raft.Voter {
			t.Fatalf("the fourth votes: %v", config)
		}
	})
}

// TestWaitForVoteTimesOut verifies that a new node eventually stops waiting for a vote, because its settings may differ from the
// leader's.
func TestWaitForVoteTimesOut(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Voters = 3 }, func(*Node) {})
		four, five := startJoining(t, nodes[0], asIs), startJoining(t, nodes[0], asIs)
		knowsAllMembers := func(n *testNode) error {
			config, _ := n.roster.committedConfiguration()
			if len(config.Servers) != 5 {
				return errors.New("it does not know all members")
			}
			return nil
		}
		for _, n := range []*testNode{four, five} {
			eventually(t, "it knows the members", func() error { return knowsAllMembers(n) })
			a := &joinReadiness{id: n.id, cfg: &n.Node.cfg, log: n.log, dir: n.dir, raft: n.raft, roster: n.roster, leaders: n.leaders,
				health: n.health, fresh: n.fresh, phase: n.phase}
			eventually(t, "it waits, and then no longer", func() error {
				if reason := a.waitReason(t.Context()); !strings.Contains(reason, "waiting to become a voter") {
					return fmt.Errorf("at first it says %q", reason)
				}
				a.since = a.since.Add(-time.Hour)
				if reason := a.waitReason(t.Context()); reason != "" {
					return fmt.Errorf("after an hour it says %q", reason)
				}
				return nil
			})
		}
	})
}
