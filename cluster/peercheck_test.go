package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestRejectedCopyStaysRejectedWhileMembersRestart(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		image := f.image(nodes[1])
		f.wantRejected(3, image, ErrDeparted, "has the same ID")
		f.halt(nodes[2])
		pushTag(t, nodes[0], "acknowledged")
		f.halt(nodes...)

		f.wantRejected(3, image, ErrDeparted, "the data directory was copied")
		if id, err := DiscardDeparted(image); id != "" || err != nil {
			t.Errorf("--rejoin discarded the copy: %q, %v", id, err)
		}
		f.wantOneRegistry("acknowledged", f.start(2, dataOf(nodes[2])), f.start(0, dataOf(nodes[0])), f.start(1, dataOf(nodes[1])))
	})
}

func TestRejectedCopyCanBeRecoveredAsTheLastDisk(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[1], "old")
		image := f.image(nodes[1])
		f.wantRejected(3, image, ErrDeparted, "was copied")
		f.halt(nodes...)
		r, err := OpenRecovery(image)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil {
			t.Fatal(err)
		}
		f.wantOneRegistry("old", f.start(3, image))
	})
}

func TestRehearsedRecoveryDoesNotStopTheMembers(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		image := f.image(nodes[1])
		r, err := OpenRecovery(image)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil {
			t.Fatal(err)
		}
		f.halt(nodes[1])
		f.start(3, image)
		f.settle()
		pushTag(t, nodes[0], "new")
		f.wantOneRegistry("new", nodes[0], nodes[2])
	})
}

func TestOldImageIsRejectedWhileItsOriginalIsDown(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		elsewhere, reverted := f.image(nodes[1]), f.image(nodes[1])
		pushTag(t, nodes[1], "new")
		f.settle()
		f.halt(nodes[1])
		f.wantRejected(3, elsewhere, ErrDeparted, "its log ends at")
		f.wantRejected(1, reverted, ErrDeparted, "its log ends at")
		f.wantOneRegistry("new", nodes[0], nodes[2], f.start(1, dataOf(nodes[1])))
	})
}

func TestRecentImageIsRejectedBeforeGossipHasReportedTheProgress(t *testing.T) {
	for name, victim := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t testing.TB, f fleet) {
				nodes := f.trio()
				f.settle()
				image := f.image(nodes[victim])
				for i := range 5 {
					pushTag(t, nodes[victim], fmt.Sprintf("new%d", i))
				}
				f.isolate(victim)
				f.halt(nodes[victim])
				f.wantRejected(3, image, ErrDeparted, "its log ends at")
			})
		})
	}
}

func TestOldImageIsRejectedAfterAllNodesHaveRestarted(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		image := f.image(nodes[1])
		pushTag(t, nodes[1], "new")
		f.settle()
		f.halt(nodes...)
		first, third := f.start(0, dataOf(nodes[0])), f.start(2, dataOf(nodes[2]))
		f.wantOneRegistry("new", first, third)
		f.wantRejected(3, image, ErrDeparted, "its log ends at")
		f.wantOneRegistry("new", first, third, f.start(1, dataOf(nodes[1])))
	})
}

func TestImageFromBeforeTheJoinIsRejected(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		first := f.start(0, t.TempDir())
		image := f.image(first)
		f.growFrom(first)
		f.settle()
		f.halt(first)
		f.wantRejected(3, image, ErrDeparted, "its log ends at 0")
	})
}

func TestCopyStopsWhenAPeerKnowsALaterStart(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		early, late := f.image(nodes[1]), f.image(nodes[1])
		f.halt(nodes[1])
		nodes[1] = f.start(1, dataOf(nodes[1]))
		f.settle()
		f.halt(nodes[2])
		pushTag(t, nodes[0], "acknowledged")
		f.halt(nodes...)

		for range 3 { // The copy has more starts than the original.
			f.halt(f.start(3, early))
		}
		unchecked := f.start(3, early)
		behind := f.start(2, dataOf(nodes[2]))
		f.wantExit(unchecked, ErrDeparted)
		f.wantRejected(4, late, ErrDeparted, "knows a later start")
		f.wantOneRegistry("acknowledged", behind, f.start(0, dataOf(nodes[0])), f.start(1, dataOf(nodes[1])))
	})
}

func TestMemberOutranksACopyThatStartedFirst(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		image := f.image(nodes[1])
		pushTag(t, nodes[1], "new")
		f.halt(nodes...)
		twin := f.start(3, image)
		f.settle()
		original := f.start(1, dataOf(nodes[1]))
		f.wantExit(twin, ErrDeparted)
		f.wantOneRegistry("new", original, f.start(0, dataOf(nodes[0])))
	})
}

func TestImageOfTheFirstNodeDoesNotAffectTheCluster(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		first := f.start(0, t.TempDir(), withoutJoin)
		pushTag(t, first, "old")
		connected, isolated := f.image(first), f.image(first)
		nodes := f.growFrom(first)
		f.halt(first)
		pushTag(t, nodes[1], "new")
		f.wantRejected(3, connected, ErrDeparted, "a later list of members")

		f.isolate(0)
		fork := f.start(0, isolated)
		for i := range 50 { // Its log becomes longer than the cluster's.
			pushTag(t, fork, fmt.Sprintf("fork%d", i))
		}
		f.heal()
		f.wantExit(fork, ErrDeparted)
		f.wantOneRegistry("new", nodes[1], nodes[2], f.start(0, dataOf(first)))
	})
}

func TestQuorumOfOldCopiesDoesNotRejectTheMembers(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		first, second := f.image(nodes[1]), f.image(nodes[2])
		for i := range 50 {
			pushTag(t, nodes[0], fmt.Sprintf("new%d", i))
		}
		f.halt(nodes...)
		copies := []*testNode{f.start(3, first), f.start(2, second)}
		for _, n := range copies {
			n.SetComparing(true)
		}
		f.settle()
		var pause sync.WaitGroup
		pause.Go(func() {
			<-time.After(10 * time.Second)
			mustWrite(t, copies[0], systemCommand(copies[0].id, meta.PauseOutdated("its backups are newer", 0)))
		})
		f.wantRejected(1, dataOf(nodes[1]), errNewerThanCluster, "stop the node at")
		pause.Wait()
		f.wantRejected(0, dataOf(nodes[0]), errNewerThanCluster, "stop the node at")
		f.wantRejected(1, dataOf(nodes[1]), errNewerThanCluster, "stop the node at")
		f.halt(copies...)
		f.wantOneRegistry("new49", f.start(0, dataOf(nodes[0])), f.start(1, dataOf(nodes[1])))
	})
}

func TestOutdatedQuorumWithALongerLogDoesNotEraseAPush(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[0], "old")
		f.settle()
		idle, reverted := f.image(nodes[0]), f.image(nodes[1])
		f.halt(nodes[2])
		push := simManifest("new")
		push.Envelope.Actor.Method = "socket"
		mustWrite(t, nodes[0], push)
		crashed := f.image(nodes[0])
		f.halt(nodes...)
		copies := []*testNode{f.start(1, reverted), f.start(2, dataOf(nodes[2]))}
		for range 30 {
			mustWrite(t, copies[0], systemCommand(copies[0].id, meta.PauseOutdated("its head is newer", 0)))
		}
		f.settle()
		f.wantRejected(0, crashed, errNewerThanCluster, "stop the node at")
		f.halt(copies[0])
		f.settle()
		f.wantRejected(0, dataOf(nodes[0]), errNewerThanCluster, "cluster recover")
		f.start(0, idle)
	})
}

func TestProvisionalRestoreWaitsForSilentHosts(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		dir := f.restore(exportState(t, nodes[0]), true)
		pushTag(t, nodes[0], "new")
		f.halt(nodes...)
		started := make(chan error, 1)
		go func() {
			var err error
			nodes[2], err = f.try(2, dir)
			started <- err
		}()
		select {
		case err := <-started:
			t.Fatalf("the host did not wait: %v", err)
		case <-time.After(time.Minute):
		}
		nodes[0], nodes[1] = f.start(0, dataOf(nodes[0])), f.start(1, dataOf(nodes[1]))
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		f.wantOneRegistry("new", nodes...)
	})
}

func TestQuorumOfOldCopiesDoesNotRemoveALaterMember(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		first, second := f.image(nodes[1]), f.image(nodes[2])
		later := f.start(3, t.TempDir())
		pushTag(t, later, "new")
		f.halt(append(nodes, later)...)
		for _, n := range []*testNode{f.start(1, first), f.start(2, second)} {
			n.SetComparing(true)
		}
		f.settle()
		later = f.start(3, dataOf(later))
		f.settle()
		select {
		case <-later.ended:
			t.Errorf("the member has stopped: %v", later.err)
		default:
		}
	})
}

func TestGrownImageOfTheFirstNodeDoesNotRemoveTheMembers(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		first := f.start(0, t.TempDir(), withoutJoin)
		pushTag(t, first, "old")
		image := f.image(first)
		nodes := f.growFrom(first)
		for i := range 100 {
			pushTag(t, nodes[1], fmt.Sprintf("new%d", i))
		}
		f.halt(nodes...)
		fork := f.start(0, image)
		for i := range 40 {
			pushTag(t, fork, fmt.Sprintf("fork%d", i))
		}
		forked := []*testNode{fork, f.start(3, t.TempDir())}
		awaitVoters(t, forked)
		f.wantRejected(1, dataOf(nodes[1]), errNewerThanCluster, "stop the node at")
		f.halt(forked...)
		f.wantOneRegistry("new99", f.start(1, dataOf(nodes[1])), f.start(2, dataOf(nodes[2])))
	})
}

func TestSoleVoterFollowsNoLeader(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		sole := f.start(0, t.TempDir(), withoutJoin, func(c *Config) { c.Voters = 1 })
		other := f.start(1, t.TempDir())
		awaitMembers(t, []*testNode{sole}, []*testNode{other})
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.id), Addr: []byte(other.id)}
		request := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1000}
		err := other.host.Raft().Instance().AppendEntries(raftID(sole), raftAddress(sole), request, &raft.AppendEntriesResponse{})
		if err == nil || !strings.Contains(err.Error(), "the only voter") {
			t.Errorf("got %v in term %d", err, sole.raft.current().CurrentTerm())
		}
	})
}

func TestImageOfARemovedNodeDoesNotStart(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		image := f.image(nodes[2])
		if err := nodes[2].Leave(t.Context(), true, putNode("", "").GetEnvelope()); err != nil {
			t.Fatal(err)
		}
		f.halt(nodes[2])
		f.wantRejected(3, image, ErrDeparted, departedRemoved)
	})
}

func TestMovedDirectoryAndRevertedClusterStart(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		f.settle()
		f.halt(nodes[2])
		pushTag(t, nodes[0], "old")
		nodes[2] = f.start(3, f.image(nodes[2]))
		f.wantOneRegistry("old", nodes...)

		var snapshots []string
		for i, n := range nodes {
			snapshots = append(snapshots, f.image(n))
			pushTag(t, n, fmt.Sprintf("between%d", i))
			f.settle()
		}
		f.halt(nodes...)
		f.wantOneRegistry("old", f.start(3, snapshots[2]), f.start(1, snapshots[1]), f.start(0, snapshots[0]))
	})
}

func TestFirstNodeFileInAnImageDoesNotBootstrap(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[0], "old")
		dir := t.TempDir()
		if err := disk.WriteFile(filepath.Join(dir, FirstNodeFile), nil); err != nil {
			t.Fatal(err)
		}
		f.wantOneRegistry("old", nodes[0], f.start(3, dir))
	})
}

func TestRestoredNodeYieldsToTheRunningCluster(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[0], "old")
		state := exportState(t, nodes[0])
		pushTag(t, nodes[0], "new")
		f.halt(nodes[2])
		explicit := f.restore(state, false)
		f.wantRejected(2, explicit, ErrOtherCluster, nodes[0].ClusterID())

		drill := f.start(4, f.restore(state, true), withoutJoin)
		f.wantOneRegistry("old", drill)
		f.halt(drill)

		scripted := f.start(2, f.restore(state, true))
		f.wantOneRegistry("new", nodes[0], nodes[1], scripted)
		if kept, _ := filepath.Glob(filepath.Join(dataOf(scripted), "unused-restore-*", "MANIFEST-*")); len(kept) == 0 {
			t.Error("the restored state was not kept")
		}

		// The restored node does not take over while the cluster is down, until an operator follows the advice.
		f.halt(nodes[0], nodes[1], scripted)
		_, err := f.try(2, explicit)
		_, advised, found := strings.Cut(fmt.Sprint(err), "set cluster.id to ")
		if !found {
			t.Fatalf("got %v", err)
		}
		f.wantOneRegistry("old", f.start(2, explicit, func(c *Config) { c.ClusterID = advised }))
		f.wantRejected(0, dataOf(nodes[0]), ErrOtherCluster, advised)
	})
}

func TestOneClusterRemainsAfterAPartition(t *testing.T) {
	for _, tookOwnership := range []bool{false, true} {
		t.Run(fmt.Sprintf("ownership=%v", tookOwnership), func(t *testing.T) {
			withFleet(t, func(t testing.TB, f fleet) {
				nodes := f.trio()
				pushTag(t, nodes[0], "old")
				f.halt(nodes[2])
				f.isolate(2)
				restored := f.start(2, f.restore(exportState(t, nodes[0]), false))
				f.wantOneRegistry("old", restored)
				for i, n := range nodes[:2] { // The restored node becomes the longest running one.
					f.halt(n)
					nodes[i] = f.start(i, dataOf(n))
				}
				f.wantOneRegistry("old", nodes[:2]...)
				winners, losers := nodes[:2], []*testNode{restored}
				if tookOwnership {
					f.mark.mu.Lock()
					f.mark.owner = restored.ClusterID()
					f.mark.mu.Unlock()
					winners, losers = losers, winners
				}
				f.heal()
				for _, n := range losers {
					f.wantExit(n, ErrOtherCluster)
				}
				f.wantOneRegistry("old", winners...)
			})
		})
	}
}

func TestSurvivorWithoutQuorumDoesNotPreventARestore(t *testing.T) {
	withFleet(t, func(t testing.TB, f fleet) {
		nodes := f.trio()
		pushTag(t, nodes[0], "old")
		f.halt(nodes[1], nodes[2])
		f.settle()
		f.wantOneRegistry("old", f.start(1, f.restore(exportState(t, nodes[0]), false)))
	})
}

func TestProvisionalRestoresOnAllHostsFormOneCluster(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Millisecond, 300 * time.Millisecond, 10 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			withFleet(t, func(t testing.TB, f fleet) {
				lost := f.start(0, t.TempDir(), withoutJoin)
				pushTag(t, lost, "old")
				state := exportState(t, lost)
				f.halt(lost)
				nodes, errs := make([]*testNode, 3), make([]error, 3)
				var wg sync.WaitGroup
				for i := range nodes {
					dir := f.restore(state, true)
					wg.Go(func() {
						<-time.After(time.Duration(i) * delay)
						nodes[i], errs[i] = f.try(i, dir)
					})
				}
				wg.Wait()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
				awaitVoters(t, nodes)
				f.wantOneRegistry("old", nodes...)
			})
		})
	}
}

func TestBootHistoryExcludesOnlyStartsOfOtherCopies(t *testing.T) {
	first := bootHistory{}.withNewBoot()
	history := first
	for range maxBoots {
		history = history.withNewBoot()
	}
	for boot, want := range map[string]bool{
		first.latest():                     false, // no longer listed
		history[0]:                         false,
		randomID():                         false, // an earlier release, after a rollback
		"":                                 false,
		history.withNewBoot().latest():     true,
		history[:9].withNewBoot().latest(): true,
	} {
		if got := history.excludes(boot); got != want || len(history) != maxBoots {
			t.Errorf("excludes(%q) = %v with %d starts", boot, got, len(history))
		}
	}
}
