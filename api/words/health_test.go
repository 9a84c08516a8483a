package words

import (
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestHealthNamesEachFailureRiskAndMissingResult(t *testing.T) {
	type status = adminv1.GetStatusResponse
	for _, c := range []struct {
		want   string
		change func(*status)
	}{
		{"healthy: ", func(*status) {}},
		{"healthy: ", func(s *status) { s.Cluster.Voters, s.Cluster.FailureTolerance = 1, 0 }},
		{"failing: this node has not started", func(s *status) { s.Reset() }},
		{"failing: this node reaches no quorum", func(s *status) { s.Cluster.FailureTolerance = -1 }},
		{"failing: there is no leader", func(s *status) { s.Cluster.Leader = "" }},
		{"failing: this node is not ready; failed checks: disk", func(s *status) { s.Node.Ready, s.Node.Checks[0].Ok = false, false }},
		{"failing: no complete copy of 2 images", func(s *status) { s.Protection.LostImageCount = 2 }},
		{"failing: jobs with errors: backup", func(s *status) { s.Jobs[0].Problems = []*adminv1.JobProblem{{}} }},
		{"at risk: no contact with b", func(s *status) { s.Members[1].Reachable = false }},
		{"at risk: pushes may fail on b", func(s *status) { s.Members[1].WriteProblem = "full" }},
		{"at risk: an expected node", func(s *status) { s.Cluster.Missing = []string{"c"} }},
		{"at risk: the next node failure", func(s *status) { s.Cluster.FailureTolerance = 0 }},
		{"at risk: failed checks: disk", func(s *status) { s.Node.Checks[0].Ok = false }},
		{"at risk: garbage collection", func(s *status) { s.Store.Owned = false }},
		{"at risk: bucket settings", func(s *status) { s.Store.Findings = 1 }},
		{"at risk: 1 damaged layer", func(s *status) { s.Store.DamagedLayers = 1 }},
		{"at risk: not protected against losing the site", func(s *status) { s.Protection.Losses[0].Survivable = false }},
		{"at risk: recovery is unverified for a node", func(s *status) { s.Protection.Losses[0] = &adminv1.Loss{Kind: "node", NotChecked: true} }},
		{"at risk: no result yet for the store, data protection", func(s *status) { s.Store, s.Protection = nil, nil }},
		{"at risk: no result yet for some jobs", func(s *status) { s.Jobs = s.Jobs[:1] }},
		{"at risk: no result yet for some jobs", func(s *status) { s.Jobs[0].Leader = false }},
	} {
		s := &status{
			Node:       &adminv1.NodeStatus{Ready: true, Checks: []*adminv1.Check{{Name: "disk", Ok: true}}},
			Cluster:    &adminv1.ClusterStatus{Voters: 3, FailureTolerance: 1, Leader: "a"},
			Members:    []*adminv1.Member{{Name: "a", Reachable: true}, {Name: "b", Reachable: true}},
			Store:      &adminv1.StoreStatus{Known: true, Owned: true},
			Jobs:       []*adminv1.JobHealth{{Name: "backup", Node: "a", Leader: true}, {Name: "store", Node: "b"}},
			Protection: &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: "site", Survivable: true}}},
		}
		c.change(s)
		if got := Health(s); !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want the prefix %q", got, c.want)
		}
	}
}
