package anomaly

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// traffic generates the pulls of a synthetic company with 600 repositories, 12 teams, 80 people and 1,000 hosts.
type traffic struct {
	*rand.Rand
	records []*auditv1.Record
}

const repositories, teams, people, hosts = 600, 12, 80, 1000

func repository(n int) string { return fmt.Sprintf("apps/r%d", n%repositories) }

func (g *traffic) within(from time.Time, d time.Duration) time.Time {
	return from.Add(time.Duration(g.Int64N(int64(d))))
}

func (g *traffic) add(c client, at time.Time, n int) {
	g.records = append(g.records, c.pull(at, repository(n)))
}

// generate returns the traffic of the days from first to last, where day 0 begins at start.
func generate(seed uint64, start time.Time, first, last int) []*auditv1.Record {
	g := &traffic{Rand: rand.New(rand.NewPCG(seed, 0))}
	for n := first; n <= last; n++ {
		midnight := start.Add(time.Duration(n) * day)
		workday := midnight.Weekday() != time.Saturday && midnight.Weekday() != time.Sunday
		g.builds(midnight, n, workday)
		g.production(midnight, workday)
		g.readers(midnight, n)
		g.people(midnight, n, workday)
	}
	return g.records
}

// builds pull base images and the team's own. On some days a team rebuilds all its services. Secrets are rotated every 45
// days, team 0 uses hosted runners, and the last team starts during the month.
func (g *traffic) builds(midnight time.Time, n int, workday bool) {
	for team := range teams {
		if team == teams-1 && n < 10 {
			continue
		}
		services := 10 + 7*(team%6)
		runner := func() client {
			c := client{fmt.Sprintf("robot:ci-%d", team), fmt.Sprintf("ci%d-%d", team, (n+900+4*team)/45), fmt.Sprintf("10.1.%d.%d", g.IntN(256), g.IntN(256))}
			if team == 0 {
				c.ip = fmt.Sprintf("198.%d.0.1", g.IntN(200))
			}
			return c
		}
		builds := g.IntN(4)
		if workday {
			builds = 20 + g.IntN(60)
		}
		for range builds {
			c, at := runner(), g.within(midnight.Add(8*time.Hour), 10*time.Hour)
			g.add(c, at, g.IntN(6))
			g.add(c, at.Add(time.Minute), 50*team+g.IntN(services))
		}
		if at := g.within(midnight, day-time.Hour); workday && g.IntN(8) == 0 {
			for service := range services {
				g.add(runner(), g.within(at, 20*time.Minute), 50*team+service)
			}
		}
	}
}

// production rolls images out to all hosts, and replaces hosts, each of which then pulls 20 to 60 images.
func (g *traffic) production(midnight time.Time, workday bool) {
	host := func(n int) client {
		return client{"robot:hosts", "hosts", fmt.Sprintf("10.%d.%d.%d", 20+n%3, n/250, n%250)}
	}
	for rollouts := 1 + g.IntN(3); workday && rollouts > 0; rollouts-- {
		at, image := g.within(midnight.Add(9*time.Hour), 8*time.Hour), g.IntN(repositories)
		for n := range hosts {
			g.add(host(n), g.within(at, 10*time.Minute), image)
		}
	}
	for range g.IntN(6) {
		c, at := host(g.IntN(hosts)), g.within(midnight, day-time.Hour)
		for range 20 + g.IntN(40) {
			g.add(c, g.within(at, 5*time.Minute), 3*g.IntN(repositories/3))
		}
	}
}

// readers are a nightly scanner, a mirror that copies changes and is fully synchronized every week, and a bot that sends HEAD.
func (g *traffic) readers(midnight time.Time, n int) {
	scanner, mirror := client{"robot:scanner", "scanner", "10.2.0.1"}, client{"robot:mirror", "mirror", "192.0.2.7"}
	for r := range repositories {
		g.add(scanner, midnight.Add(time.Hour+time.Duration(r)*8*time.Second), r)
		if n%7 == 0 || g.IntN(5) == 0 {
			g.add(mirror, g.within(midnight, map[bool]time.Duration{true: 30 * time.Minute, false: day}[n%7 == 0]), r)
		}
		if n >= 15 {
			g.add(client{"robot:updater", "updater", "10.2.0.2"}, g.within(midnight, 10*time.Minute), r)
			g.records[len(g.records)-1].Action = "manifest.head"
		}
	}
}

// people pull a few images from the office, from home or while traveling, and sometimes a whole application. Ten join during
// the month. Some are on call at night.
func (g *traffic) people(midnight time.Time, n int, workday bool) {
	for person := range people {
		c := client{fmt.Sprintf("user:p%d", person), fmt.Sprintf("p%d", person), []string{"10.3.0.9", "10.3.0.9", "203.0.113.9", fmt.Sprintf("100.%d.0.1", g.IntN(128))}[g.IntN(4)]}
		at, images := g.within(midnight.Add(8*time.Hour), 10*time.Hour), 1+g.IntN(4)
		switch {
		case person < 10 && n < 3*person:
			continue
		case g.IntN(100) == 0:
			at = g.within(midnight, 5*time.Hour)
		case !workday || g.IntN(2) == 0:
			continue
		case g.IntN(10) == 0:
			images = 8 + g.IntN(18)
		}
		for i := range images {
			g.add(c, g.within(at, 10*time.Minute), 50*(person%teams)+i)
		}
	}
}

func seeds(full, brief uint64) uint64 {
	if os.Getenv("BRIEF") != "" {
		return brief
	}
	return full
}

// The scanner and the mirror are not exempt: the default rules learn them from the previous month.
//
//test:norace
func TestAMonthOfOrdinaryTrafficRaisesAtMostOneAlert(t *testing.T) {
	for seed := range seeds(8, 1) {
		withFixture(t, func(f *fixture) {
			start := time.Now().Add(-30 * day)
			f.log.add(generate(seed, start, -30, 29)...)
			alerts, pulls, err := f.replay(&adminv1.TestAnomalyRulesRequest{Since: timestamppb.New(start)})
			must(f.T, err)
			if f.Logf("seed %d: %d alerts for %d records", seed, len(alerts), pulls); len(alerts) > 1 || pulls < 100_000 {
				f.Errorf("seed %d: got %v", seed, alerts)
			}
		})
	}
}

// Without a previous month, each busy identity is reported until its limit has grown, and the alerts then stop.
//
//test:norace
func TestTheFirstMonthOfANewRegistryRaisesFewAlerts(t *testing.T) {
	for seed := range seeds(8, 1) {
		withFixture(t, func(f *fixture) {
			start := time.Now().Add(-30 * day)
			f.log.add(generate(seed, start, 0, 29)...)
			alerts, _, err := f.replay(&adminv1.TestAnomalyRulesRequest{Since: timestamppb.New(start)})
			must(f.T, err)
			if f.Logf("seed %d: %d alerts", seed, len(alerts)); len(alerts) < 2 || len(alerts) > 15 {
				f.Errorf("seed %d: got %v", seed, alerts)
			}
		})
	}
}

//test:norace
func TestEachPlantedTheftIsReportedWithinFiveMinutes(t *testing.T) {
	for seed := range seeds(3, 1) {
		withFixture(t, func(f *fixture) {
			start, g := time.Now(), &traffic{Rand: rand.New(rand.NewPCG(seed, 1))}
			f.Rules.Decoys = []string{"prod/signing-keys"}
			f.Rules.Hours, _ = ParseAllHours([]string{"Mon-Fri 07:00-20:00"})
			records, began := generate(seed, start, -30, 29), map[string]time.Time{}
			plant := func(alert string, pulls ...*auditv1.Record) {
				records, began[alert] = append(records, pulls...), pulls[0].GetTimestamp().AsTime()
			}
			// The simulated clock starts on a Saturday, so that these are afternoons of workdays, and one night.
			on := func(n int) time.Time { return g.within(start.Add(time.Duration(n)*day+13*time.Hour), 4*time.Hour) }
			retired := client{"robot:retired", "retired", "10.1.0.1"}
			records = append(records, retired.pull(start.Add(-70*day), "apps/r1"))
			plant("breadth robot:ci-3", client{"robot:ci-3", "stolen", "10.1.0.1"}.sweep(on(3), repositories, time.Second)...)
			plant("breadth robot:ci-0", client{"robot:ci-0", "ci0-20", "198.51.100.1"}.sweep(on(5), repositories, time.Second)...)
			plant("breadth robot:ci-5", client{"robot:ci-5", "ci5-20", "10.1.0.1"}.sweep(on(6), repositories, time.Second)...) // the largest team
			plant("breadth user:p40", client{"user:p40", "p40", "10.3.0.9"}.sweep(on(10), 200, 2*time.Second)...)
			plant("breadth robot:new", client{"robot:new", "new", "10.1.0.1"}.sweep(on(12), 100, 5*time.Second)...)
			plant("hours user:p50", client{"user:p50", "p50", "10.3.0.9"}.sweep(on(17).Add(10*time.Hour), 12, 20*time.Second)...)
			plant("network robot:hosts", client{"robot:hosts", "hosts", "198.51.100.1"}.pull(on(18), "apps/r3"))
			plant("network robot:mirror", client{"robot:mirror", "mirror", "2001:db8::1"}.sweep(on(19), repositories, time.Second)...)
			plant("dormant robot:retired", retired.pull(on(24), "apps/r1"))
			plant("decoy user:p60", client{"user:p60", "p60", "10.3.0.9"}.pull(on(26), "prod/signing-keys"))
			f.log.add(records...)

			for range 10 { // the leader changes every three days
				f.lead(3 * day)
			}
			var others []string
			var delays []time.Duration
			for _, e := range f.events() {
				at, planted := began[e.GetSubject()]
				if delay := time.Unix(0, e.GetWallTime()).Sub(at); planted && delay >= 0 && delay <= 5*time.Minute {
					delete(began, e.GetSubject())
					delays = append(delays, delay)
				} else {
					others = append(others, e.GetAnomaly().GetSummary())
				}
			}
			if len(began) > 0 || len(others) > 1 {
				f.Fatalf("seed %d: not reported in time: %v; other alerts: %q", seed, began, others)
			}
			f.Logf("seed %d: the slowest report took %v; other alerts: %q", seed, slices.Max(delays).Round(time.Second), others)
		})
	}
}
