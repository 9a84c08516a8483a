package perf

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasureAuthorizedReads compares manifest reads by a robot with a token, under 2,000 access rules, with anonymous
// reads on the same cluster and on a cluster without authentication. The three alternate in short rounds so that
// background load affects them equally. Each ratio is the median over the rounds.
func TestMeasureAuthorizedReads(t *testing.T) {
	if !selected(t) {
		return
	}
	const connections, rounds, during = 64, 15, time.Second
	g, open := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{}, "ann", "ben"), harness.NewCluster(t, harness.NewDirectory(t), harness.Options{ExtraYAML: "auth: none\n"})
	g.MustApplyRules(manyRules(2000))
	token := harness.NewClient(g.URL()).Bearer(t, g.Nodes[0].RotateRobot("ci"), harness.TeamRepo)
	ann := harness.NewClient(g.URL()).WithAuth(harness.User("ann").BasicAuth())
	for r, repos := range map[*harness.Client][]string{ann: {harness.TeamRepo, harness.PublicRepo}, harness.NewClient(open.URL()): {harness.TeamRepo}} {
		for _, repo := range repos {
			pushToRead(t, r, repo)
		}
	}
	for _, role := range []string{"leader", "follower"} {
		addr := func(d *harness.Cluster) string {
			n := d.Leader(20 * time.Second)
			if role == "follower" {
				n = d.Others(n)[0]
			}
			return n.Addr
		}
		sides := []struct {
			what, addr, repo string
			headers          []string
			rates            []float64
		}{
			{what: "a robot's token", addr: addr(g.Cluster), repo: harness.TeamRepo, headers: []string{"Authorization: " + token}},
			{what: "anonymous on the same cluster", addr: addr(g.Cluster), repo: harness.PublicRepo},
			{what: "auth: none", addr: addr(open), repo: harness.TeamRepo},
		}
		for round := range 1 + rounds { // the first round is a warm-up
			for i := range sides {
				s := &sides[(round+i)%len(sides)]
				l := hammer(t, s.addr, "/v2/"+s.repo+"/manifests/latest", harness.MediaManifest, connections, during, s.headers...)
				if l.errors > 0 || l.requests == 0 {
					t.Fatalf("%s: %v", s.what, l)
				}
				if round > 0 {
					s.rates = append(s.rates, l.perSecond)
				}
			}
		}
		median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
		for _, s := range sides[1:] {
			var ratios []float64
			for i, rate := range s.rates {
				ratios = append(ratios, sides[0].rates[i]/rate)
			}
			t.Logf("manifest GET on the %s: %s %.0f/s, %s %.0f/s: %.2f (rounds from %.2f to %.2f; the goal is 0.85)", role,
				sides[0].what, median(sides[0].rates), s.what, median(s.rates), median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
	}
}

// manyRules returns harness.TeamRules plus rules for one robot each. One in 100 applies to the project being read, and
// another one in 100 names the robot that reads.
func manyRules(n int) string {
	var robots, rules strings.Builder
	for i := range n - 2 {
		who, pattern := fmt.Sprintf(`"robot:r%d"`, i), fmt.Sprintf("project%d/**", i)
		switch i % 100 {
		case 0:
			pattern = fmt.Sprintf("team/part%d/**", i)
		case 1:
			who += `, "robot:ci"`
		}
		fmt.Fprintf(&robots, "  - {name: r%d}\n", i)
		fmt.Fprintf(&rules, "  - {name: r%d, who: [%s], role: developer, repositories: [%s]}\n", i, who, pattern)
	}
	return strings.Replace(harness.TeamRules, "rules:\n", robots.String()+"rules:\n"+rules.String(), 1)
}
