package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestWritesGoOnThroughLeadershipTransfers verifies that no write on any node fails during 20 leadership transfers. The pauses
// depend on the machine, so they are only logged.
func TestWritesGoOnThroughLeadershipTransfers(t *testing.T) {
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		const transfers = 20
		stop := make(chan struct{})
		var group sync.WaitGroup
		defer group.Wait()
		halt := sync.OnceFunc(func() { close(stop) })
		defer halt()
		var mu sync.Mutex
		var acks []time.Time
		for n := range 12 {
			node := nodes[n%len(nodes)]
			group.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					id := fmt.Sprintf("%032x", n*1_000_000+i)
					if _, err := node.Propose(t.Context(), putNode(id[:32], "127.0.0.1:1")); err != nil {
						t.Errorf("writer %d: %v", n, err)
					}
					mu.Lock()
					acks = append(acks, time.Now())
					mu.Unlock()
					<-time.After(5 * time.Millisecond)
				}
			})
		}
		count := func() int {
			mu.Lock()
			defer mu.Unlock()
			return len(acks)
		}
		gaps := make([]time.Duration, 0, transfers)
		for range transfers {
			before := count()
			eventually(t, "writes", func() error {
				if count() < before+50 {
					return fmt.Errorf("%d", count())
				}
				return nil
			})
			leader, _ := leaderOf(t, nodes)
			from := time.Now()
			if err := leader.StepDown(t.Context()); err != nil {
				t.Fatal(err)
			}
			took := time.Since(from)
			now := count()
			eventually(t, "writes after it", func() error {
				if count() < now+50 {
					return fmt.Errorf("%d", count())
				}
				return nil
			})
			mu.Lock()
			gap, last := time.Duration(0), from
			for _, at := range acks {
				if at.After(from) {
					gap, last = max(gap, at.Sub(last)), at
				}
			}
			mu.Unlock()
			gaps = append(gaps, gap)
			t.Logf("transfer took %v, writes paused %v", took.Round(time.Millisecond), gap.Round(time.Millisecond))
		}
		halt()
		group.Wait()
		slices.Sort(gaps)
		t.Logf("writes paused p50 %v, max %v; %d writes", gaps[len(gaps)/2].Round(time.Millisecond), gaps[len(gaps)-1].Round(time.Millisecond), count())
	})
}

// TestStepDownWaitsForNewLeader verifies that a node that shuts down during an election does not win it and then exit as the
// leader.
func TestStepDownWaitsForNewLeader(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, followers := leaderOf(t, nodes)
		leader.halt(t)
		for _, f := range followers {
			eventually(t, "the loss of the leader to be noticed", func() error {
				if id, _ := f.leaders.Now(); id != "" && id == leader.id {
					return fmt.Errorf("%s leads still", id)
				}
				return nil
			})
		}
		ending := followers[0]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := ending.StepDown(ctx); err != nil {
			t.Fatal(err)
		}
		if id, _ := ending.leaders.Now(); id == "" || id == ending.id || id == leader.id {
			t.Errorf("node %s stepped down while %q leads", ending.id, id)
		}
	})
}

// TestTransferSucceedsOnlyOnceTargetLeads verifies that a transfer succeeds only once the target leads. Merely losing leadership
// is not a transfer, and reporting it as one would mislead the operator.
func TestTransferSucceedsOnlyOnceTargetLeads(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		wires.isolate(leader.advertise)
		eventually(t, "it does not lead", func() error {
			if id, _ := leader.leaders.Now(); id != "" {
				return fmt.Errorf("%s leads", id)
			}
			return nil
		})
		startTransfer := func() raft.Future { return leader.raft.current().LeadershipTransfer() }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if id, err := leader.transfer.transferWith(ctx, "", startTransfer); !refusal.IsUnavailable(err) {
			t.Errorf("handed over, and nobody leads: %q, %v", id, err)
		}
		wires.heal()
		eventually(t, "it is handed over, to who was asked for or not at all", func() error { // it may have been reelected meanwhile
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			id, err := leader.transfer.runUntilNewLeader(ctx, startTransfer)
			if err == nil && id != followers[0].id && id != followers[1].id {
				t.Fatalf("handed over to %q", id)
			}
			return err
		})
		eventually(t, "another one than was asked for leads", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			id, err := leader.transfer.transferWith(ctx, "another", startTransfer)
			if err == nil {
				t.Fatalf("it was handed over to %q, and not to who was asked for", id)
			}
			if !strings.Contains(err.Error(), "leadership was lost to node ") {
				return err
			}
			if !refusal.IsUnavailable(err) { // so that the caller retries
				t.Errorf("got %v", err)
			}
			return nil
		})
	})
}

// TestTransferPrefersUpToDateVoter verifies that a voter with a slow disk is not chosen. It responds normally but lacks entries,
// and Raft accepts no writes while it catches up.
func TestTransferPrefersUpToDateVoter(t *testing.T) {
	withIdleCluster(t, func(s *simCluster) {
		leader, slow := s.slots[0].live(), s.slots[1].live()
		for i := range 8 {
			s.makeLeader(leader)
			time.Sleep(3 * time.Second)
			slow.disk.hang()
			if _, err := leader.Propose(s.t.Context(), putNode("x", fmt.Sprintf("host-%d:1", i))); err != nil {
				t.Errorf("write %d: %v", i, err)
			}
			began := time.Now()
			if err := leader.StepDown(s.t.Context()); err != nil {
				t.Errorf("hand-over %d: %v", i, err)
			}
			took := time.Since(began)
			slow.disk.resume()
			if took > 300*time.Millisecond {
				t.Errorf("hand-over %d took %v", i, took)
			}
		}
	})
}

// TestTransferAvoidsUnfitVoters verifies that a transfer avoids nodes that are low on space or on which an earlier transfer
// stalled, if another node is available.
func TestTransferAvoidsUnfitVoters(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		var low [3]atomic.Bool
		nodes, _ := formWith(t, 3, &testMark{}, func(i int, c *Config) {
			c.MinFree = 100 * mib
			c.FreeSpace = func(string) (int64, error) {
				if low[i].Load() {
					return 80 * mib, nil
				}
				return 500 * mib, nil
			}
		}, func(*Node) {})
		for i := range 12 {
			leader, followers := leaderOf(t, nodes)
			unfit := followers[i%2]
			at := slices.Index(nodes, unfit)
			if i < 6 {
				leader.transfer.mu.Lock()
				leader.transfer.stalled = map[raft.ServerID]time.Time{raftID(unfit): time.Now()}
				leader.transfer.mu.Unlock()
			} else {
				low[at].Store(true)
				eventually(t, "it has seen that its disk is low", func() error {
					if unfit.space.Low() == nil {
						return errors.New("not yet")
					}
					return nil
				})
			}
			if now, err := nodes[0].Transfer(t.Context(), "", operator()); err != nil || now == unfit.id {
				t.Errorf("%d: %s leads, %v; want another than %s", i, now, err, unfit.id)
			}
			low[at].Store(false)
			eventually(t, "it has space again", func() error { return unfit.space.Low() })
		}
	})
}

// TestTransferToUnreachableNodeFailsFast verifies that a transfer to an unreachable node fails at once, because Raft accepts no
// writes while it waits for the target.
//
//test:race
func TestTransferToUnreachableNodeFailsFast(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, wires := formWith(t, 3, &testMark{}, func(int, *Config) {}, func(*Node) {})
		leader, followers := leaderOf(t, nodes)
		wires.isolate(followers[0].advertise)
		time.Sleep(3 * time.Second)
		if _, err := leader.Propose(t.Context(), putNode("x", "host:1")); err != nil {
			t.Error(err)
		}
		began := time.Now()
		_, err := leader.Transfer(t.Context(), followers[0].id, operator())
		if took := time.Since(began); err == nil || took > 100*time.Millisecond {
			t.Errorf("it took %v: %v", took, err)
		}
	})
}

// TestLostLeaderCallHasUnknownOutcome verifies that a lost call to the leader has an unknown outcome, and that a rejected call
// does not.
func TestLostLeaderCallHasUnknownOutcome(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		for code, want := range map[codes.Code]metav1.Kind{
			codes.Unavailable: metav1.Kind_KIND_OUTCOME_UNKNOWN, codes.DeadlineExceeded: metav1.Kind_KIND_OUTCOME_UNKNOWN,
			codes.PermissionDenied: metav1.Kind_KIND_UNSPECIFIED,
		} {
			_, followers := leaderOf(t, nodes)
			_, err := callLeader(t.Context(), followers[0].leaderCalls, func(context.Context) (string, error) { return "here", nil },
				func(context.Context, clusterv1.NodeServiceClient) (string, error) {
					return "", status.Error(code, "by the test")
				})
			if err == nil {
				t.Fatal("it was asked itself")
			}
			if meta.KindOf(err) != want {
				t.Errorf("%v: %v", code, err)
			}
		}
	})
}

// TestRemovalIsRetriedUntilOutcomeIsKnown covers a leader that dies before it responds to a removal.
func TestRemovalIsRetriedUntilOutcomeIsKnown(t *testing.T) {
	simulated(t, func(t testing.TB) {
		n := startSingle(t)
		lost := refusal.UnknownOutcome("lost")
		gone := meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_NODE, "no member has this id")
		for name, c := range map[string]struct {
			dryRuns, removed []error // the responses in order; the last one repeats
			want             metav1.Kind
		}{
			"at once":                        {[]error{nil}, []error{nil}, 0},
			"the judgement lost twice":       {[]error{lost, lost, nil}, []error{nil}, 0},
			"the judgement lost for ever":    {[]error{lost}, nil, metav1.Kind_KIND_UNAVAILABLE},
			"not judged":                     {[]error{refusal.Unavailable("no")}, nil, metav1.Kind_KIND_UNAVAILABLE},
			"refused":                        {[]error{meta.Refuse(preconditionKind, metav1.Noun_NOUN_NODE, "no")}, nil, preconditionKind},
			"lost, and it was removed":       {[]error{nil}, []error{lost, gone}, 0},
			"lost, and nobody leads a while": {[]error{nil}, []error{lost, refusal.Unavailable("no"), nil}, 0},
			"lost, and nobody leads":         {[]error{nil}, []error{lost, refusal.Unavailable("no")}, metav1.Kind_KIND_OUTCOME_UNKNOWN},
			"never taken":                    {[]error{nil}, []error{refusal.Unavailable("no")}, metav1.Kind_KIND_UNAVAILABLE},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			id, err := n.removal.removeWith(ctx, "name", false, func(node string, dryRun bool) (string, error) {
				responses := &c.dryRuns
				if !dryRun {
					if responses = &c.removed; node != "id" {
						t.Errorf("%s: node %q is removed", name, node)
					}
				}
				err := (*responses)[0]
				if len(*responses) > 1 {
					*responses = (*responses)[1:]
				}
				return "id", err
			})
			cancel()
			if meta.KindOf(err) != c.want || err == nil && id != "id" {
				t.Errorf("%s: %q, %v", name, id, err)
			}
		}
	})
}

func TestStalledTargetsAreRemovedAfterTheirBackoff(t *testing.T) {
	owner := &leadershipTransfer{stalled: map[raft.ServerID]time.Time{"removed": time.Now().Add(-stalledTargetBackoff)}}
	transferFuture{failedFuture{errors.New("leadership transfer timeout")}, "slow", owner}.Error()
	if len(owner.stalled) != 1 || owner.stalled["slow"].IsZero() {
		t.Errorf("got the stalled targets %v, expected only slow", owner.stalled)
	}
}
