package verification

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestAnUnreadableLargeLayerFailsUntilItCanBeRead(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		key := meta.ReplicaKey(f.pushMany(20)[0])
		f.cfg.Bytes, f.cfg.MayScrub = 1, false
		f.lead()
		f.second.archived.Store(key, true)
		f.verify(1)
		f.cfg.Layers = 2 // Another sample must not hide the layer.
		f.lead()
		time.Sleep(time.Minute)
		f.await("disks")
		f.second.archived.Clear()
		f.await(all)
	})
}

func TestTheTimeOfDamageChangesOnlyWithAnotherBadLayer(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		keys := f.pushMany(2)
		f.cfg.MayScrub = false
		f.lead()
		var last time.Time
		expect := func(when string, wantNew, wantCurrent bool) {
			t.Helper()
			time.Sleep(time.Minute)
			found, isCurrent := LastDamage(t.Context(), f.cfg.Ledger, jobs.Replica)
			if isNew := !found.Equal(last); isNew != wantNew || isCurrent != wantCurrent {
				t.Errorf("%s: got new = %t and current = %t", when, isNew, isCurrent)
			}
			last = found
		}
		f.second.archived.Store(meta.ReplicaKey(keys[0]), true)
		f.verify(1)
		expect("after the first failure", true, true)
		expect("after retries", false, true)
		f.second.archived.Store(meta.ReplicaKey(keys[1]), true)
		f.second.archived.Delete(meta.ReplicaKey(keys[0]))
		expect("after another layer has failed", true, true)
		f.second.archived.Clear()
		f.await(all)
		expect("after the repair", false, false)
		f.stop()
		f.cfg.Replica.Location += "/moved"
		f.lead()
		expect("after a change of the settings", false, false)
	})
}

func TestANewLifecycleRuleIsAProblemWithinAnHour(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		var expires atomic.Bool
		f.stop()
		f.cfg.Interval = 24 * time.Hour
		f.cfg.Replica.Inspect = func(context.Context) (p Placement, err error) {
			if expires.Load() {
				err = errors.New("a rule deletes layers")
			}
			return p, err
		}
		f.lead()
		f.await(all)
		expires.Store(true)
		time.Sleep(inspectInterval)
		f.await("disks")
		f.expectJobProblems(1)
		expires.Store(false)
		f.verify(0)
	})
}

func TestARestoreNeedsTheSecret(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		f.cfg.SecretAtRisk = func(context.Context) bool { return true }
		f.lead()
		f.await("bucket")
		f.verify(0)
	})
}

func TestAMissingCheckDiffersFromAKnownRisk(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.cfg.Scheduled, f.cfg.Interval, f.cfg.Replica = false, time.Minute, nil
		f.lead()
		time.Sleep(3 * time.Minute)
		if losses := f.await("").GetLosses(); !losses[0].GetNotChecked() || losses[1].GetNotChecked() {
			t.Errorf("only the loss of the disks should be unchecked: %v", losses)
		}
	})
}

func TestTheLossesDependOnEveryMember(t *testing.T) {
	for id, want := range map[string]string{
		"healthy": "node disks site", "unchecked": "node site", "backup-directory": "node site",
		jobs.StoreRejects: "disks site", jobs.NotShared: "node site", "older release": "node disks site",
		"down": "disks site", jobs.WrongStore: "disks site", jobs.OtherCopy: "node", jobs.Outdated: "node",
	} {
		p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks, Survivable: true}, {Kind: lossOfSite, Survivable: true}}}
		s := &adminv1.GetStatusResponse{Protection: p, Cluster: &adminv1.ClusterStatus{FailureTolerance: 1}}
		for i := range 3 {
			s.Members = append(s.Members, &adminv1.Member{Name: fmt.Sprint(i), Voter: true, LastContact: durationpb.New(0)})
			s.Jobs = append(s.Jobs, &adminv1.JobHealth{Name: "backup-directory", Node: fmt.Sprint(i), LastSuccess: timestamppb.Now()})
		}
		switch id {
		case "healthy":
		case "unchecked":
			s.Jobs[0].LastSuccess = nil
		case "older release":
			s.Jobs = s.GetJobs()[1:]
		case "down":
			s.Jobs = s.GetJobs()[1:]
			s.Members[0].LastContact, s.Cluster.FailureTolerance = nil, 0
		default:
			s.Jobs = append([]*adminv1.JobHealth{{Name: id, Node: "0", Problems: []*adminv1.JobProblem{{Id: id}}}}, s.GetJobs()...)
		}
		ApplyJobs(s, true)
		AddNodeLoss(p, s.GetMembers(), ApplyMembers(s, make([][]string, len(s.GetMembers()))), Separate)
		if id == "backup-directory" && !p.GetLosses()[1].GetNotChecked() {
			t.Errorf("a failed listing proves nothing, but got %v", p)
		}
		if got := survivable(p); got != want {
			t.Errorf("%s: %q is survivable, want %q", id, got, want)
		}
	}
}

func TestTheToleranceIgnoresNewRegionsAndRejectionsOfAllVoters(t *testing.T) {
	for _, c := range []struct {
		id, state string
		want      int32
	}{{jobs.WrongStore, notAdded, 1}, {jobs.WrongStore, "filled", 0}, {jobs.StoreRejects, "filled", 1}} {
		s := &adminv1.GetStatusResponse{
			Cluster: &adminv1.ClusterStatus{FailureTolerance: 1},
			Regions: &adminv1.ListRegionsResponse{Stores: []*adminv1.RegionStore{{Region: "us", State: c.state}}},
		}
		for _, name := range []string{"a", "b", "c"} {
			s.Members = append(s.Members, &adminv1.Member{Name: name, Region: "us", Voter: true, LastContact: durationpb.New(0)})
			s.Jobs = append(s.Jobs, &adminv1.JobHealth{Node: name, Problems: []*adminv1.JobProblem{{Id: c.id}}})
		}
		ApplyMembers(s, make([][]string, len(s.GetMembers())))
		if got := s.GetCluster().GetFailureTolerance(); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestTheToleranceCountsOnlyVotersThatReachTheStorage(t *testing.T) {
	// A failure is a node and the resource that it cannot reach.
	for _, c := range []struct {
		state, failures string
		want            int32
	}{
		{"", "b:store", 0},
		{"", "b:store c:store", 0},
		{"", "a:store b:store c:store", 1},
		{notAdded, "b:store", 0},
		{"filled", "b:store a:region/us b:region/us c:region/us", 1},
		{"filled", "b:region/eu b:region/ap", 0},
	} {
		s := &adminv1.GetStatusResponse{Cluster: &adminv1.ClusterStatus{FailureTolerance: 1}}
		s.Regions = &adminv1.ListRegionsResponse{TwoCopies: c.state == "filled"}
		for name, region := range map[string]string{"a": "eu", "b": "us", "c": "ap"} {
			s.Members = append(s.Members, &adminv1.Member{Name: name, Region: region, Voter: true, LastContact: durationpb.New(0)})
			if c.state != "" {
				s.Regions.Stores = append(s.Regions.Stores, &adminv1.RegionStore{Region: region, State: c.state})
			}
		}
		for failure := range strings.FieldsSeq(c.failures) {
			node, resource, _ := strings.Cut(failure, ":")
			p := &adminv1.JobProblem{Id: jobs.RegionStore, Resource: resource}
			if resource == jobs.Store {
				p.Id = jobs.StoreUnchecked
			}
			s.Jobs = append(s.Jobs, &adminv1.JobHealth{Node: node, Problems: []*adminv1.JobProblem{p}})
		}
		tolerance := ApplyMembers(s, make([][]string, len(s.GetMembers())))
		if got := s.GetCluster().GetFailureTolerance(); got != c.want || (tolerance > 0) != (c.want > 0) {
			t.Errorf("%+v: got %d and %d", c, got, tolerance)
		}
	}
}

func TestTheLossOfANodeThatMayHaveTheStoreIsUnchecked(t *testing.T) {
	p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks, Survivable: true}}}
	AddNodeLoss(p, nil, 1, MaybeShared)
	if l := p.GetLosses()[0]; !l.GetNotChecked() || l.GetKind() != lossOfNode {
		t.Errorf("got %v", l)
	}
}

func TestUnreadRulesAreUncheckedButNoProblem(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var allowed atomic.Bool
		f.stop()
		f.cfg.Replica.Inspect = func(context.Context) (Placement, error) { return Placement{RulesUnread: !allowed.Load()}, nil }
		f.lead()
		if l := f.verify(0).GetLosses()[1]; !l.GetNotChecked() || l.GetAdvice() != unreadAdvice {
			t.Errorf("got %v", l)
		}
		f.expectJobProblems(0)
		allowed.Store(true)
		f.await(all)
	})
}

func TestBackupsOnTheDataDiskOfTheOnlyMemberAreAtRisk(t *testing.T) {
	s := &Site{}
	j := &Job{checks: []*check{{site: s, checkState: checkState{inspected: time.Now(), placement: Placement{BackupsOnDataDisk: true}}}}}
	if j.sharesDataDisk(s, facts{members: 1}) == nil || j.sharesDataDisk(s, facts{members: 3}) != nil {
		t.Error("only a single member should be at risk")
	}
}

func TestWithoutAQuorumTheSurvivorNeedsNoRepair(t *testing.T) {
	p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks}}}
	survivor := &adminv1.Member{Name: "survivor", Voter: true, Reachable: true, LastContact: durationpb.New(time.Hour)}
	AddNodeLoss(p, []*adminv1.Member{survivor, {Voter: true}, {Voter: true}}, -1, Separate)
	if advice := p.GetLosses()[0].GetAdvice(); strings.Contains(advice, "survivor") || !strings.Contains(advice, "cluster recover") {
		t.Errorf("got %q", advice)
	}
}

func TestDifferentBackupBucketsAreNoProtection(t *testing.T) {
	s := &adminv1.GetStatusResponse{
		Protection: &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks, Survivable: true}}},
		Members:    []*adminv1.Member{{Name: "a"}},
		Jobs:       []*adminv1.JobHealth{{Node: "a", Problems: []*adminv1.JobProblem{{Id: jobs.NotShared}}}},
	}
	ApplyJobs(s, false)
	if got := survivable(s.GetProtection()); got != "" {
		t.Errorf("%q is survivable", got)
	}
}

func TestASharedServiceAndHiddenRulesAreUnchecked(t *testing.T) {
	for placement, advice := range map[Placement]string{{MayShareSite: true}: siteAdvice, {RulesHidden: true}: hiddenAdvice} {
		t.Run(advice, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				f.stop()
				f.cfg.Replica.Inspect = func(context.Context) (Placement, error) { return placement, nil }
				f.lead()
				losses := f.verify(0).GetLosses()
				bucket, site := losses[1], losses[2]
				if bucket.GetNotChecked() != placement.RulesHidden || !site.GetNotChecked() || site.GetAdvice() != advice {
					t.Errorf("got %v", losses)
				}
			})
		})
	}
}
