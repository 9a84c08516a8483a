package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// operator returns the envelope of the administrator in these tests.
func operator() *metav1.Envelope {
	return &metav1.Envelope{Actor: &metav1.Actor{Name: "ada", Method: "socket"}}
}

// startJoining starts a node that joins the cluster through at.
func startJoining(t testing.TB, at *testNode, change func(*Config)) *testNode {
	t.Helper()
	cfg := testConfig(t, nil)
	_, gossip := at.Addresses()
	cfg.Join, cfg.Expect = []string{gossip}, 3
	change(&cfg)
	return start(t, cfg)
}

func asIs(*Config) {}

// awaitMembers waits until every node's configuration and address book hold exactly these voters and non-voters.
func awaitMembers(t testing.TB, voting, others []*testNode) {
	t.Helper()
	all := slices.Concat(voting, others)
	want := func(nodes []*testNode) (ids []string) {
		for _, n := range nodes {
			ids = append(ids, n.id)
		}
		slices.Sort(ids)
		return ids
	}
	for _, at := range all {
		eventually(t, "node "+at.id+" knows who belongs and who votes", func() error {
			var votes, rest, book []string
			for _, s := range at.raft.configuration().Servers {
				if s.Suffrage == raft.Voter {
					votes = append(votes, string(s.ID))
				} else {
					rest = append(rest, string(s.ID))
				}
			}
			for _, m := range at.roster.nodes() {
				book = append(book, m.GetId())
			}
			slices.Sort(votes)
			slices.Sort(rest)
			if !slices.Equal(votes, want(voting)) || !slices.Equal(rest, want(others)) || !slices.Equal(book, want(all)) {
				return fmt.Errorf("it knows the voters %v, the others %v, and in the book are %v", votes, rest, book)
			}
			return at.Ready(t.Context())
		})
	}
}

func TestFourthNodeIsNonvoterAndFifthMakesFiveVoters(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		fourth := startJoining(t, nodes[1], asIs)
		awaitMembers(t, nodes, []*testNode{fourth})
		fifth := startJoining(t, nodes[2], asIs)
		awaitMembers(t, append(nodes, fourth, fifth), nil)
		sixth := startJoining(t, fifth, asIs)
		awaitMembers(t, append(nodes, fourth, fifth), []*testNode{sixth})
		// A non-voter serves reads and forwards writes like any follower.
		roundTrip(t, sixth, fourth, "by the sixth:1")
		roundTrip(t, nodes[0], sixth, "for the sixth:1")
	})
}

func TestFreshNodesFormExactlyOneCluster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ expect, nodes, voters int }{{4, 4, 3}, {6, 6, 5}, {3, 4, 3}} {
		t.Run(fmt.Sprintf("%d of %d", c.nodes, c.expect), func(t *testing.T) {
			simulated(t, func(t testing.TB) {
				mark := &testMark{}
				var all []*testNode
				var join []string
				for i := range c.nodes {
					cfg := testConfig(t, mark)
					cfg.Name, cfg.Expect, cfg.Join = fmt.Sprintf("n%d", i), c.expect, join
					if i == 0 {
						cfg.Join = []string{"127.0.0.1:1"}
					}
					all = append(all, start(t, cfg))
					_, gossip := all[i].Addresses()
					join = append(join, gossip)
				}
				for _, n := range all {
					eventually(t, "node "+n.id+" is a member like the others", func() error {
						servers := n.raft.configuration()
						owner, _, err := mark.Owner(t.Context())
						if err != nil || len(servers.Servers) != c.nodes || len(voters(servers)) != c.voters || n.ClusterID() != owner {
							return fmt.Errorf("of cluster %s, %d of %d members vote", n.ClusterID(), len(voters(servers)), len(servers.Servers))
						}
						return n.Ready(t.Context())
					})
				}
				roundTrip(t, all[0], all[c.nodes-1], "one:1")
			})
		})
	}
}

// shortDeadReplace makes dead voters lose their votes soon.
func shortDeadReplace(_ int, c *Config) { c.DeadReplace = 4 * time.Second }

//test:race
func TestDeadVoterIsReplacedAndMayReturn(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, shortDeadReplace, func(*Node) {})
		spare := startJoining(t, nodes[0], func(c *Config) { shortDeadReplace(0, c) })
		awaitMembers(t, nodes, []*testNode{spare})
		_, followers := leaderOf(t, nodes)
		dead := followers[0]
		dead.halt(t)
		alive := append(slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == dead }), spare)
		eventually(t, "the spare votes in its place", func() error {
			leader, _ := leaderOf(t, alive)
			if v := voters(leader.raft.configuration()); len(v) != 3 || slices.Contains(v, dead.id) {
				return fmt.Errorf("voters are %v", v)
			}
			return nil
		})
		cfg := dead.Node.cfg
		_, gossip := spare.Addresses()
		cfg.Join, cfg.Dial = []string{gossip}, nil
		awaitMembers(t, alive, []*testNode{start(t, cfg)})
	})
}

func TestLongDeadNodeIsRemovedAndStopsOnReturn(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		forgetting := func(_ int, c *Config) { c.DeadReplace, c.DeadForget = 4*time.Second, 5*time.Second }
		nodes, _ := formWith(t, 3, &testMark{}, forgetting, func(*Node) {})
		spare := startJoining(t, nodes[0], func(c *Config) { forgetting(0, c) })
		awaitMembers(t, nodes, []*testNode{spare})
		cfg := spare.cfg
		spare.halt(t)
		awaitMembers(t, nodes, nil)
		_, gossip := nodes[0].Addresses()
		cfg.Join = []string{gossip}
		if _, err := tryStart(t, cfg); !errors.Is(err, ErrDeparted) || !strings.Contains(err.Error(), "was removed from the cluster") {
			t.Errorf("got %v", err)
		}
		if err := ExamineDirectory(cfg.DataDir, ""); !errors.Is(err, ErrDeparted) {
			t.Errorf("started again: %v", err)
		}
		awaitMembers(t, nodes, nil)
	})
}

func TestWipedNodeReplacesMemberWithSameName(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t) // DeadReplace is a minute, so only the name can trigger the replacement
		_, followers := leaderOf(t, nodes)
		lost := followers[1]
		name := lost.cfg.Name
		lost.halt(t)
		rest := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == lost })
		fresh := startJoining(t, rest[0], func(c *Config) { c.Name = name })
		awaitMembers(t, append(rest, fresh), nil)
		roundTrip(t, fresh, rest[1], "wiped:1")
	})
}

func TestNameOfLiveMemberIsRejected(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		awaitMembers(t, nodes, nil) // a founding member votes before its name is in the address book
		second := startJoining(t, nodes[0], func(c *Config) { c.Name = nodes[1].cfg.Name })
		joined := false
		eventually(t, "it ends, or joins", func() error {
			select {
			case <-second.ended:
				return nil
			default:
				err := second.Ready(t.Context())
				joined = err == nil
				return err
			}
		})
		if joined {
			t.Fatal("the second node with the name joined")
		}
		if second.err == nil || !strings.Contains(second.err.Error(), "give this node another name") {
			t.Errorf("got %v", second.err)
		}
		awaitMembers(t, nodes, nil)
	})
}

// TestRenameToUsedNameIsIgnored verifies that a node cannot take a name that is in use. The name's holder would be removed as
// superseded when it restarts.
func TestRenameToUsedNameIsIgnored(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		awaitMembers(t, nodes, nil)
		leader, followers := leaderOf(t, nodes)
		was := followers[0].registration.row().GetName()
		cfg := followers[0].cfg
		followers[0].halt(t)
		_, gossip := leader.Addresses()
		cfg.Dial, cfg.Join, cfg.Name = nil, []string{gossip}, leader.registration.row().GetName()
		again := start(t, cfg)
		eventually(t, "its entry is as it will be", func() error {
			row, err := leader.roster.node(again.id)
			if err != nil || row.GetBootId() != again.boot {
				return fmt.Errorf("%v, %w", row, err)
			}
			return nil
		})
		row, err := leader.roster.node(again.id)
		if err != nil || row.GetName() != was {
			t.Errorf("the node is named %q, %v; want %q", row.GetName(), err, was)
		}
	})
}

//test:race
func TestLeaveIsRecordedInDataDir(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, _ := leaderOf(t, nodes)
		// New members count as failed until their first health check.
		eventually(t, "one of three may not leave", func() error {
			err := leader.MayLeave(t.Context(), false, operator())
			if err == nil {
				t.Fatal("one of three may leave")
			}
			if meta.KindOf(err) != preconditionKind || !strings.Contains(err.Error(), "no further voter failure") {
				return err
			}
			return nil
		})
		spare := startJoining(t, nodes[0], asIs)
		awaitMembers(t, nodes, []*testNode{spare})
		eventually(t, "with a spare it may", func() error { return leader.MayLeave(t.Context(), false, operator()) })
		eventually(t, "it leaves", func() error {
			return errors.Join(leader.StepDown(t.Context()), leader.Leave(t.Context(), false, operator()))
		})
		cfg := leader.cfg
		leader.halt(t)
		if leader.err != nil {
			t.Errorf("the end of a node that left: %v", leader.err)
		}
		rest := append(slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == leader }), spare)
		awaitMembers(t, rest, nil)
		if _, err := tryStart(t, cfg); !errors.Is(err, ErrDeparted) || !strings.Contains(err.Error(), "left the cluster at") {
			t.Errorf("started again: %v", err)
		}
		by := ""
		if err := rest[0].View(t.Context(), meta.Read{}, func(v *meta.View) error {
			rows, _, err := v.Events(meta.EventCursor{}, 1000)
			for _, e := range rows {
				if e.GetAction() == metav1.Action_ACTION_REMOVE_NODE && e.GetSubject() == leader.id {
					by = e.GetActor()
				}
			}
			return err
		}); err != nil || by != "ada" {
			t.Errorf("removed by %q, %v", by, err)
		}
	})
}

func TestLastVoterCannotLeave(t *testing.T) {
	simulated(t, func(t testing.TB) {
		n := start(t, testConfig(t, nil))
		awaitVoters(t, []*testNode{n})
		for _, force := range []bool{false, true} {
			if err := n.MayLeave(t.Context(), force, operator()); meta.KindOf(err) != preconditionKind || !strings.Contains(err.Error(), "last voter") {
				t.Errorf("force %v: %v", force, err)
			}
		}
		if _, err := n.Transfer(t.Context(), "", operator()); meta.KindOf(err) != preconditionKind {
			t.Errorf("transfer: %v", err)
		}
	})
}

func TestARemovedNodeStopsAndSaysSo(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, followers := leaderOf(t, nodes)
		removed, other := followers[0], followers[1]
		eventually(t, "refused without force", func() error { // retried if there is no leader until the call times out
			_, err := other.Remove(t.Context(), removed.cfg.Name, false, false, operator())
			if err == nil {
				t.Fatal("removed without force")
			}
			if meta.KindOf(err) != preconditionKind {
				return err
			}
			return nil
		})
		if _, err := other.Remove(t.Context(), "nobody", true, false, operator()); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			t.Errorf("nobody: %v", err)
		}
		if id, err := other.Remove(t.Context(), removed.cfg.Name, true, false, operator()); err != nil || id != removed.id {
			t.Fatalf("removed %q, %v", id, err)
		}
		select {
		case <-removed.ended:
		case <-time.After(time.Minute):
			t.Fatal("the removed node runs on")
		}
		if !errors.Is(removed.err, ErrDeparted) {
			t.Errorf("it ended with %v", removed.err)
		}
		awaitMembers(t, []*testNode{leader, other}, nil)
		eventually(t, "its address is forgotten", func() error {
			if at := other.dir.address(removed.id); at != (address{}) {
				return fmt.Errorf("it is %v", at)
			}
			return nil
		})
	})
}

// TestANodeThatIsOnlyCutOffWasNotRemoved verifies that a node does not mistake a long time without a leader for its removal.
func TestANodeThatIsOnlyCutOffWasNotRemoved(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		wires.isolate(followers[0].advertise)
		eventually(t, "it has no leader", func() error {
			if id, _ := followers[0].leaders.Now(); id != "" {
				return errors.New("it knows " + id)
			}
			return nil
		})
		own := followers[0].membership
		m := &membership{id: own.id, cfg: own.cfg, dir: own.dir, raft: own.raft, leaders: own.leaders, gossip: own.gossip, peers: own.peers} // has never heard from a leader
		if how := m.departureReason(t.Context()); how != "" {
			t.Errorf("it believes that it %s", how)
		}
		eventually(t, "a node that does not lead says of nobody that he was removed", func() error { // it may have become the leader
			_, rest := leaderOf(t, []*testNode{leader, followers[1]})
			if rest[0].membership.checkRemoved(t.Context(), followers[0].id).GetRemoved() {
				t.Fatal("a member was removed")
			}
			if rest[0].membership.checkRemoved(t.Context(), "stranger").GetRemoved() {
				return errors.New("it does")
			}
			return nil
		})
		wires.heal()
		awaitVoters(t, nodes)
	})
}

// TestIsolatedLeaderReportsNoRemoval covers an isolated leader whose lease has not expired yet. A new leader may already have
// admitted the node.
//
//test:race
func TestIsolatedLeaderReportsNoRemoval(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.TimeScale = 4 }, func(*Node) {}) // a lease of one second
		eventually(t, "a leader that leads says that a stranger is no member", func() error {
			if leader, _ := leaderOf(t, nodes); !leader.membership.checkRemoved(t.Context(), "stranger").GetRemoved() {
				return errors.New("it does not")
			}
			return nil
		})
		leader, _ := leaderOf(t, nodes)
		wires.isolate(leader.advertise)
		if _, isLeader := leader.raft.isLeader(); !isLeader {
			t.Fatal("the leader stepped down before its lease ended")
		}
		if leader.membership.checkRemoved(t.Context(), "stranger").GetRemoved() {
			t.Error("a leader that was cut off ends a membership that it may not know of")
		}
		wires.heal()
		awaitVoters(t, nodes)
	})
}

// TestUncommittedRemovalIsNotReported verifies that an uncommitted removal is not reported, because it may be lost with its
// leader.
func TestUncommittedRemovalIsNotReported(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.TimeScale = 4 }, func(*Node) {}) // a lease of one second
		eventually(t, "a leader has it in its log while it leads", func() error {
			leader, followers := leaderOf(t, nodes)
			wires.isolate(leader.advertise)
			defer wires.heal()
			change := leader.raft.current().RemoveServer(raftID(followers[0]), 0, time.Second)
			ended := make(chan error, 1)
			go func() { ended <- change.Error() }()
			for leader.raft.isMember(followers[0].id) {
				select {
				case err := <-ended:
					return fmt.Errorf("never: %w", err)
				case <-time.After(time.Millisecond):
				}
			}
			if leader.roster.isRemoved(followers[0].id) {
				t.Error("it is told that it was removed")
			}
			if err := <-ended; err == nil {
				t.Error("it was committed: the test shows nothing")
			}
			return nil
		})
	})
}

// TestRemovalIsDetectedDespiteBlackHoledPeer verifies that a dead machine among the queried peers does not keep a removed node
// serving stale state.
func TestRemovalIsDetectedDespiteBlackHoledPeer(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		s := newBlackHoleNetwork(t)
		voting := trio(t)
		removed := startJoining(t, voting[0], func(c *Config) { c.Dial = s.dialer(new(string)) })
		awaitMembers(t, voting, []*testNode{removed})
		slices.SortFunc(voting, func(a, b *testNode) int { return strings.Compare(a.id, b.id) })
		removed.membership.leaving.Store(true) // disables the background check; the test calls it directly
		if _, err := voting[2].Remove(t.Context(), removed.id, false, false, operator()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the last one leads", func() error {
			_, err := voting[0].Transfer(t.Context(), voting[2].id, operator())
			return err
		})
		leaderOf(t, voting) // Transfer returns after the election, but the leader reports removals only after its first commit.

		eventually(t, "a connection that stands", func() error { // the connection will accept the request and never respond
			_, err := removed.peers.describe(t.Context(), voting[0].id)
			return err
		})
		s.isolate(voting[0].advertise) // the first peer in query order
		defer s.heal()
		if !removed.membership.wasRemoved(t.Context()) {
			t.Fatal("the node did not detect its removal")
		}
	})
}

// TestAutopilotDoesNotReaddRemovedNode covers autopilot acting on outdated state. Granting a vote would make the node a member
// again.
func TestAutopilotDoesNotReaddRemovedNode(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, followers := leaderOf(t, nodes)
		if _, err := leader.Remove(t.Context(), followers[0].id, true, false, operator()); err != nil {
			t.Fatal(err)
		}
		for name, change := range map[string]func(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture{
			"a vote": autopilotRaft{leader.voterJob}.AddVoter, "a place": autopilotRaft{leader.voterJob}.AddNonvoter,
		} {
			if err := change(raftID(followers[0]), raftAddress(followers[0]), 0, 0).Error(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if leader.raft.isMember(followers[0].id) {
				t.Fatalf("it was given %s", name)
			}
		}
		awaitMembers(t, []*testNode{leader, followers[1]}, nil)
	})
}

// TestARemovedNodeRegistersNoOrigin verifies that a removed node cannot register an origin, which would never be deleted. The
// node keeps sending commands until it learns of its removal.
func TestARemovedNodeRegistersNoOrigin(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Hold = time.Second }, func(*Node) {}) // the command is rejected after Hold
		leader, followers := leaderOf(t, nodes)
		removed := followers[0]
		if _, err := leader.Remove(t.Context(), removed.id, true, false, operator()); err != nil {
			t.Fatal(err)
		}
		late := registerOriginCommand(removed.id, "late")
		for name, send := range map[string]func(context.Context) error{
			"to the leader":      func(ctx context.Context) error { _, err := leader.Propose(ctx, late); return err },
			"through a follower": func(ctx context.Context) error { _, err := followers[1].Propose(ctx, late); return err },
		} {
			eventually(t, name+": refused because it is no member", func() error { // retried if the leader changes
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // much longer than Hold
				defer cancel()
				err := send(ctx)
				if err == nil {
					t.Fatalf("%s: it was registered", name)
				}
				if !refusal.IsUnavailable(err) || !strings.Contains(err.Error(), "is not a member") {
					return err
				}
				return nil
			})
		}
		eventually(t, "a member registers one", func() error {
			_, err := leader.Propose(t.Context(), registerOriginCommand(followers[1].id, "late"))
			return err
		})
		awaitMembers(t, []*testNode{leader, followers[1]}, nil)
	})
}

func TestTransferToNamedNode(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		spare := startJoining(t, nodes[0], asIs)
		awaitMembers(t, nodes, []*testNode{spare})
		_, followers := leaderOf(t, nodes)
		to := followers[1]
		// A transfer fails if the target is slower than an election.
		sent := func(node string) {
			t.Helper()
			eventually(t, "it goes to "+node, func() error {
				if got, err := spare.Transfer(t.Context(), node, operator()); err != nil || got != to.id {
					return fmt.Errorf("%q leads, %w", got, err)
				}
				return nil
			})
		}
		sent(to.cfg.Name)
		sent(to.id) // already the leader
		eventually(t, "it does not go to a node without a vote", func() error {
			_, err := spare.Transfer(t.Context(), spare.id, operator())
			if err == nil {
				t.Fatal("a node without a vote was made the leader")
			}
			if meta.KindOf(err) != preconditionKind {
				return err
			}
			return nil
		})
		eventually(t, "it goes to anybody else", func() error {
			sent(to.id)
			if got, err := nodes[0].Transfer(t.Context(), "", operator()); err != nil || got == to.id || got == "" {
				return fmt.Errorf("%q leads, %w", got, err)
			}
			return nil
		})
	})
}

func TestOrphanedAddressBookEntryIsRemoved(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		awaitMembers(t, nodes, nil)
		leader, _ := leaderOf(t, nodes)
		eventually(t, "every member has its row", func() error {
			if n := len(leader.roster.nodes()); n != len(nodes) {
				return fmt.Errorf("there are %d", n)
			}
			return nil
		})
		mustWrite(t, leader, putNode("ghost", "a:1"))
		b := &addressBookJob{cfg: &leader.Node.cfg, log: leader.log, raft: leader.raft, roster: leader.roster, removal: leader.removal,
			orphans: map[string]time.Time{}}
		if err := b.sweep(t.Context()); err != nil || len(b.orphans) != 1 || len(leader.roster.nodes()) != 4 {
			t.Errorf("at first it waits: %v, %v", b.orphans, err)
		}
		b.orphans["ghost"] = time.Now().Add(-2 * leader.Node.cfg.orphanTimeout)
		if err := b.sweep(t.Context()); err != nil {
			t.Error(err)
		}
		awaitMembers(t, nodes, nil)
	})
}

//test:norace
func TestAJoinWaitsForTheQuorum(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, _ := formWith(t, 3, &testMark{}, shortDeadReplace, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		leader.halt(t)
		followers[0].halt(t)
		late := startJoining(t, followers[1], asIs)
		eventually(t, "it says what it waits for", func() error {
			if err := late.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "bring a majority of its voters back") {
				return fmt.Errorf("got %w", err)
			}
			return nil
		})
		_, gossip := followers[1].Addresses()
		cfg := followers[0].Node.cfg
		cfg.Join, cfg.Dial = []string{gossip}, nil
		start(t, cfg)
		eventually(t, "it has joined", func() error { return late.Ready(t.Context()) })
	})
}

// TestDropInFailureToleranceIsLoggedWithCause verifies that the leader logs the cause whenever failure tolerance drops.
func TestDropInFailureToleranceIsLoggedWithCause(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		logged := &logBuffer{}
		nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.Log = logged.logger() }, func(*Node) {})
		eventually(t, "it rose", func() error { return logged.has("failure tolerance rose", "to=1") })
		_, followers := leaderOf(t, nodes)
		followers[0].halt(t)
		eventually(t, "it dropped", func() error {
			return logged.has("failure tolerance dropped", "to=0", "node "+followers[0].id, "has not responded for")
		})
	})
}

func TestRepeatedRemovalChangesNothing(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		_, followers := leaderOf(t, nodes)
		// Repeat the request, as after a lost response. The second call finds no such node and changes nothing.
		if _, err := followers[0].Remove(t.Context(), followers[1].id, true, false, operator()); err != nil {
			t.Fatal(err)
		}
		<-followers[1].ended
		if _, err := followers[0].Remove(t.Context(), followers[1].id, true, false, operator()); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			t.Errorf("again: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := followers[0].Leave(ctx, true, operator()); err != nil {
			t.Error(err)
		}
	})
}

// TestStaleAutopilotDecisionDoesNotRestoreMember covers autopilot acting on state from before a removal.
func TestStaleAutopilotDecisionDoesNotRestoreMember(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, followers := leaderOf(t, nodes)
		if _, err := leader.Remove(t.Context(), followers[0].id, true, false, operator()); err != nil {
			t.Fatal(err)
		}
		late := autopilotRaft{leader.voterJob}
		_, index := leader.roster.committedConfiguration()
		late.plannedAt.Store(index)
		if err := late.AddVoter(raftID(followers[0]), raftAddress(followers[0]), 0, 0).Error(); err != nil {
			t.Error(err)
		}
		if err := late.DemoteVoter(raftID(followers[0]), 0, 0).Error(); err != nil {
			t.Error(err)
		}
		if leader.raft.isMember(followers[0].id) {
			t.Error("the removed node is a member again")
		}
	})
}
