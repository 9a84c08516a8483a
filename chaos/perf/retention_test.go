package perf

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var plannedTags = flag.Int("perf.tags", 100_000, "number of tags in TestMeasureRetention; a multiple of 1,000")

// plannedRounds is high because pushes are slow for about two seconds in every twenty, with or without a plan. With few
// rounds, the p99 would only show which round was hit.
var plannedRounds = flag.Int("perf.plans", 30, "number of rounds in TestMeasureRetention")

// plannedRules use push order, pulls and age. In each repository they delete all but the newest dev-* and pr-* tags.
const plannedRules = `rules:
  - {name: prod, repositories: plan/**, tags: prod-*, keep: {newest: 3, pulled: 30d}, delete: {after: 90d}}
  - {name: main, repositories: plan/**, tags: main-*, keep: {last_pulled: 10}, delete: {after: 7d}}
  - {name: builds, repositories: plan/**, tags: [dev-*, pr-*], keep: {newest: 10, pulled: 1s}, delete: {after: 1s}}
`

// TestMeasureRetention measures pontoon retention plan on the leader, including its full output, and the latency of
// concurrent manifest pushes. Rounds with plans alternate with idle rounds of the same length.
func TestMeasureRetention(t *testing.T) {
	if !selected(t) {
		return
	}
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", NoAccessLog: true})
	n, began := d.Leader(time.Minute), time.Now()
	n.SetRetention(plannedRules)
	images := fillTags(t, n, *plannedTags, 50*time.Second)
	t.Logf("%d tags of %d images, half of them in one repository, pushed in %v", *plannedTags, images, time.Since(began).Round(time.Second))
	harness.Must(t, harness.NewClient(n.URL()).PushBlob(t.Context(), loadgen.ProbeRepo, []byte("{}")))
	d.WaitConverged()
	loadgen.WithProbe(t, n, "warm", func(*loadgen.Probe) { harness.Sleep(t.Context(), 5*time.Second) }) // let compactions and the audit log catch up

	all := func(p *loadgen.Probe) []time.Duration { return p.LatenciesDuring(time.Time{}, time.Now()) }
	ratio := func(busy, quiet *loadgen.Probe) float64 {
		return float64(harness.Percentile(all(busy), 99)) / float64(harness.Percentile(all(quiet), 99))
	}
	var plans []time.Duration
	var ratios []float64
	var summary string
	allBusy, allQuiet := &loadgen.Probe{}, &loadgen.Probe{}
	var halves [2]loadgen.Probe
	for len(ratios) < *plannedRounds {
		if t.Failed() || time.Since(began) > 15*time.Minute {
			t.Fatalf("gave up after %d rounds, whose plans took %v", len(ratios), plans)
		}
		round := time.Now()
		busy := loadgen.WithProbe(t, n, fmt.Sprint("busy", len(ratios)), func(*loadgen.Probe) {
			for time.Since(round) < 3*time.Second {
				began := time.Now()
				// Reading 10 MB of output in this process would delay the clients being timed.
				out, err := exec.CommandContext(t.Context(), "sh", "-c", `"$0" retention plan --config "$1" | tail -n 1`, harness.Binary(t), n.ConfigFile).Output()
				harness.Must(t, err)
				plans, summary = append(plans, time.Since(began)), strings.TrimSpace(string(out))
			}
		})
		if !strings.Contains(summary, fmt.Sprintf(" of %d tags", *plannedTags)) || strings.Contains(summary, "remove 0 ") {
			t.Fatalf("the plan ends with %q", summary)
		}
		quiet := loadgen.WithProbe(t, n, fmt.Sprint("quiet", len(ratios)), func(*loadgen.Probe) { harness.Sleep(t.Context(), time.Since(round)) })
		ratios = append(ratios, ratio(busy, quiet))
		allBusy.Merge(busy)
		allQuiet.Merge(quiet)
		halves[len(ratios)%2].Merge(quiet)
	}
	slices.Sort(ratios)
	t.Logf("%d plans (%s): median %v, longest %v; the goal is 5s", len(plans), summary, harness.Percentile(plans, 50), harness.Percentile(plans, 100))
	t.Logf("pushes during plans: %v; in between: %v", allBusy, allQuiet)
	t.Logf("p99 %.2f times that of the quiet rounds (%d rounds from %.2f to %.2f, median %.2f); the goal is 1.2",
		ratio(allBusy, allQuiet), len(ratios), ratios[0], ratios[len(ratios)-1], ratios[len(ratios)/2])
	t.Logf("the noise: the p99 of every second quiet round is %.2f times that of the others", ratio(&halves[0], &halves[1]))
}

// fillTags pushes count tags. Each tag gets its own image until the time limit, and after that 50 tags share an image.
// One image in ten is pulled.
func fillTags(t *testing.T, n *harness.Node, count int, within time.Duration) (images int) {
	const repositories, connections, shared = 100, 64, 50
	r, end := harness.NewClient(n.URL()), time.Now().Add(within)
	defer r.HTTP.CloseIdleConnections()
	name := func(i int) string { return fmt.Sprint("plan/app", i%2*(i%repositories)) }
	for i := range repositories {
		harness.Must(t, r.PushBlob(t.Context(), name(i), []byte("{}")))
	}
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(connections)
	for next := 0; next < count && ctx.Err() == nil; images++ {
		repo, body, pulled := name(next/shared), loadgen.NumberedManifest(images), images%10 == 0
		var tags []string
		for ; len(tags) == 0 || next%shared > 0 && time.Now().After(end); next++ {
			tags = append(tags, fmt.Sprint([]string{"prod-", "main-", "dev-", "pr-"}[next%4], next))
		}
		group.Go(func() error {
			err := r.PutManifest(ctx, repo, harness.DigestOf(body)+"?tag="+strings.Join(tags, "&tag="), harness.MediaManifest, body)
			if err == nil && pulled {
				_, err = r.Resolve(ctx, repo, tags[0])
			}
			return err
		})
	}
	harness.Must(t, group.Wait())
	return images
}
