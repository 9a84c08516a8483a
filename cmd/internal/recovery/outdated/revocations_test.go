package outdated

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forkedHistory leaves the common history at index 5 and time 500, and ends with a change at index 9.
func forkedHistory(began int64) succession.History {
	end := succession.Moment{Index: 9, Time: began + 100}
	return succession.History{Last: end, Changed: end, Timelines: []succession.Timeline{
		{Moment: succession.Moment{Time: 100}}, {Moment: succession.Moment{Index: 5, Time: began}, Previous: 500},
	}}
}

func TestTwoHistoriesReportAMissingRevocation(t *testing.T) {
	for name, c := range map[string]struct {
		theirs, ours int64
		reported     bool
	}{
		"only in the other history":  {theirs: 650, ours: 400, reported: true},
		"and a later one in this":    {theirs: 650, ours: 850, reported: true},
		"before they diverged":       {theirs: 400, ours: 400},
		"and one only in this later": {theirs: 400, ours: 850},
	} {
		system := &metav1.System{ClusterId: "own", Incarnation: 1}
		own := ownHistory{History: forkedHistory(800), system: system, log: textLog("........c"), revoked: c.ours}
		other := head{History: forkedHistory(600), Incarnation: 1, Revoked: c.theirs, cluster: "own"}
		f := evaluate(Location{}, records{marker: owner.OwnershipOf(system), heads: map[string]head{"h": other}}, own, finding{}, false)
		g := New(t.Context(), Config{Node: soloNode{signtest.NewRegistry(t).Solo}})
		g.update(func(s *state) { s.findings = newFindings(s.cluster, []finding{f}) })
		problem := g.problem(t.Context()).Error()
		if !strings.Contains(problem, "two histories") || strings.Contains(problem, "revoked credentials work") != c.reported {
			t.Errorf("%s: got %q", name, problem)
		}
	}
}
