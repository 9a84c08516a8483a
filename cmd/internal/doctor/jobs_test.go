package doctor

import (
	"slices"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestJobsAndProtectionDecideTheVerdict(t *testing.T) {
	type status = adminv1.GetStatusResponse
	failing := func(name string) []*adminv1.JobHealth {
		return []*adminv1.JobHealth{{Name: name, Node: "a", Problems: []*adminv1.JobProblem{{Message: "it is down", Advice: "start it"}}}}
	}
	for name, c := range map[string]struct {
		status *status
		want   []string
	}{
		"backups":            {&status{Jobs: failing("backup")}, []string{"problem job"}},
		"a webhook":          {&status{Jobs: failing("webhooks")}, []string{"warning job"}},
		"a later job":        {&status{Jobs: failing("unknown")}, []string{"problem job"}},
		"found by two means": {&status{Jobs: failing("scans"), ScanAdvice: []string{"it is down"}}, []string{"warning scan"}},
		"no replica":         {&status{Protection: &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: "site"}}}}, []string{"note protection"}},
		"lost images":        {&status{Protection: &adminv1.Protection{LostImageCount: 1}}, []string{"warning protection"}},
	} {
		var got []string
		for _, f := range diagnoseStatus(c.status).report().GetFindings() {
			got = append(got, f.GetLevel()+" "+f.GetCheck())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAFindingIsMergedByOriginAndKeepsItsLevel(t *testing.T) {
	const text = "read the marker: request ID 1"
	for id, want := range map[string][]string{
		"standby":         {"warning standby"},
		"standby-warning": {"warning standby", "problem job"},
	} {
		s := &StandbyStatus{Jobs: jobList{{Name: "standby", Problems: []*adminv1.JobProblem{{Id: id, Message: "read the marker: request ID 2"}}}}}
		s.Serving, s.Problems, s.ProblemIDs = true, []string{text}, map[string][]string{text: {"standby"}}
		var got []string
		for _, f := range diagnoseStandby(s).report().GetFindings() {
			got = append(got, f.GetLevel()+" "+f.GetCheck())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", id, got, want)
		}
	}
}

func TestAResolvedFindingOfTheUpgradeCheckIsOmitted(t *testing.T) {
	list := []*adminv1.JobHealth{{Name: "upgrade-check"}}
	for want, all := range []findings{nil, note("upgrade", "not checked")} {
		if got := all.withoutResolvedUpgradeCheck(list); len(got) != want {
			t.Errorf("%v: got %v", all, got)
		}
	}
}
