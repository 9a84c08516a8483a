package verification

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionFixture changes the rows of regional stores without any job. Layers are pushed in the region a.
type regionFixture struct {
	*fixture
	stores map[string]ConfiguredStore
}

func (f regionFixture) change(region string, steps ...string) {
	for _, name := range steps {
		c := &metav1.ChangeRegionStore{Region: region, Step: metav1.RegionStoreStep(metav1.RegionStoreStep_value["REGION_STORE_STEP_"+name])}
		f.propose(&metav1.Command{Kind: &metav1.Command_ChangeRegionStore{ChangeRegionStore: c}})
	}
	f.stores[region] = ConfiguredStore{Location: region}
}

func (f regionFixture) copyAll(region string) {
	v := f.ledger.state.View()
	defer v.Close()
	queue, _, err := v.RegionCopies(region, nil, 10)
	must(f.t, err)
	c := &metav1.NoteRegionCopies{Store: v.RegionStores().Named(region).GetId(), Copied: queue}
	f.propose(&metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: c}})
}

// check compares the detail of a whole region's loss, and the problems after some time.
func (f regionFixture) check(detail string, after time.Duration, problem string) {
	f.t.Helper()
	v := f.ledger.state.View()
	defer v.Close()
	r, err := ReadRegions(v, f.stores, time.Now().Add(after))
	must(f.t, err)
	var members []*adminv1.Member
	for _, region := range []string{"a", "b", "c"} {
		members = append(members, &adminv1.Member{Region: region, Voter: true, LastContact: durationpb.New(0)})
	}
	p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfNode}, {Kind: lossOfBucket, Survivable: true}, {Kind: lossOfSite}}}
	r.AddLosses(p, members, false)
	if got := p.GetLosses()[len(p.GetLosses())-1]; !strings.Contains(got.GetDetail(), detail) || got.GetSurvivable() != (detail == "continue") {
		f.t.Errorf("got %v, expected %q", got, detail)
	}
	p.Losses = []*adminv1.Loss{{Kind: lossOfNode}, {Kind: lossOfBucket, Survivable: true}, {Kind: lossOfSite, NotChecked: true}}
	r.AddLosses(p, members, false)
	if got := p.GetLosses()[len(p.GetLosses())-1]; got.GetSurvivable() {
		f.t.Errorf("with stores that may share a site: got %v", got)
	}
	if err := r.Err(); (err == nil) != (problem == "") || !strings.Contains(fmt.Sprint(err), problem) {
		f.t.Errorf("got the problem %v, expected %q", err, problem)
	}
}

func TestLossOfARegionIncludesItsLayers(t *testing.T) {
	f := regionFixture{newFixture(t, meta.NewestVersion), map[string]ConfiguredStore{}}
	f.change("a", "ADD")
	f.change("b", "ADD", "SCAN")
	f.push("v1")
	f.check("acknowledged with one copy", 0, "")

	f.change("c", "ADD", "SCAN")
	f.copyAll("c")
	f.check("audit records may have no second copy", 0, "")
	f.change("c", "CONFIRM_BACKUPS")
	f.check("continue", 0, "")
	f.check("continue", time.Hour, "region b is more than 15 minutes behind, and lacks 1 layer")

	f.stores["c"] = ConfiguredStore{Location: "c", Err: errors.New("no response")}
	f.check("no second copy of 1 layer", 0, "")
	f.copyAll("b")
	f.check("pushes would stop", 0, "")
	delete(f.stores, "b")
	f.check("may have no second copy", 0, "pushes fail")

	f.change("b", "LOSE")
	f.change("c", "LOSE")
	f.check("acknowledged with one copy", 0, "the other stores are lost")
	f.change("b", "CLAIM")
	f.change("c", "CLAIM")
	f.check("may have no second copy", 0, "") // The queues are empty before the scans.
	f.change("b", "SCAN")
	f.check("no second copy of 1 layer", time.Hour, "")
	f.stores["b"] = ConfiguredStore{Location: "b", NodesDown: true}
	f.check("no second copy of 1 layer", 0, "region b is not being filled")
	f.stores["b"] = ConfiguredStore{Location: "b"}
	f.copyAll("b")
	f.change("b", "CONFIRM_BACKUPS")
	f.check("continue", 0, "")
}

func TestTheLossOfARegionDependsOnWhatEveryMemberReaches(t *testing.T) {
	for _, fault := range []string{"", "link", "store"} {
		regions := Regions{ListRegionsResponse: &adminv1.ListRegionsResponse{TwoCopies: true}, writable: 3, withBackups: 3}
		p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks}, {Kind: lossOfBucket, Survivable: true}}}
		s := &adminv1.GetStatusResponse{Cluster: &adminv1.ClusterStatus{FailureTolerance: 1}, Protection: p}
		s.Regions = regions.ListRegionsResponse
		for _, name := range []string{"eu", "us", "ap"} {
			s.Members = append(s.Members, &adminv1.Member{Id: name, Name: name, Region: name, Voter: true, LastContact: durationpb.New(0)})
			s.Regions.Stores = append(s.Regions.Stores, &adminv1.RegionStore{Region: name, State: "filled"})
		}
		broken := make([][]string, len(s.GetMembers()))
		switch fault {
		case "link":
			broken = [][]string{nil, {"ap"}, {"us"}}
		case "store":
			s.Jobs = []*adminv1.JobHealth{{Node: "us", Problems: []*adminv1.JobProblem{{Id: jobs.RegionStore, Resource: "region/ap"}}}}
		}
		ApplyJobs(s, false)
		AddNodeLoss(p, s.GetMembers(), ApplyMembers(s, broken), Separate)
		regions.AddLosses(p, s.GetMembers(), false)
		want := map[string]bool{lossOfNode: fault != "link", lossOfRegionalStore: fault != "store", lossOfWholeRegion: fault == ""}
		for _, l := range p.GetLosses() {
			if l.GetSurvivable() != want[l.GetKind()] {
				t.Errorf("fault %q: got %v", fault, l)
			}
		}
	}
}

func TestAStoreIsReportedAsFillingUntilItHasTheBackups(t *testing.T) {
	f := regionFixture{newFixture(t, meta.NewestVersion), map[string]ConfiguredStore{}}
	expectState := func(want string) {
		t.Helper()
		v := f.ledger.state.View()
		defer v.Close()
		r, err := ReadRegions(v, f.stores, time.Now())
		must(t, err)
		if got := r.GetStores()[1].GetState(); got != want {
			t.Errorf("got the state %s, expected %s", got, want)
		}
	}
	f.change("a", "ADD")
	f.change("b", "ADD", "SCAN")
	expectState("filling")
	f.change("b", "CONFIRM_BACKUPS")
	expectState("filled")
}

func TestLayersThatWaitForTheBackupsAreReported(t *testing.T) {
	f := regionFixture{newFixture(t, meta.StoreIdentityVersion-1), map[string]ConfiguredStore{}}
	f.push("v1")
	f.change("a", "ADD")
	f.change("b", "ADD")
	f.check("acknowledged with one copy", 0, "")
	f.check("acknowledged with one copy", time.Hour, "region b waits for the backups")
	f.change("b", "SCAN")
	f.check("acknowledged with one copy", time.Hour, "")
}
