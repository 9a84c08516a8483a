package chaos

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

var examinedImages = flag.Int("figures.images", 1500, "how many signed images TestFiguresOfExaminations has examined anew in each round")

// examinedRounds are many and short, for the reason of plannedRounds.
const examinedRounds, examinedRound = 16, 2 * time.Second

// examinedRepo comes before that of the pushes, so the examiner finds it first.
const examinedRepo = "all/signed"

// TestFiguresOfExaminations measures pushes and pulls of manifests at the leader. Before each busy round a signer gets another
// key, so that all signatures are read and verified again. In the quiet rounds between them there is no policy. So the figure has
// the price of the rules at each push and pull too. A scanner's own work is not in it: that belongs on another machine.
func TestFiguresOfExaminations(t *testing.T) {
	if !*figures {
		t.Log("NOT RUN: make bench asks for it")
		return
	}
	d := newDeployment(t, newDirectory(t), options{drain: "0s", quiet: true})
	n, q := d.leader(time.Minute), newQuill(t)
	fillSigned(t, n, q, *examinedImages)
	must(t, at(n.url()).pushBlob(t.Context(), millionRepo, []byte("{}")))
	d.agree()
	examined := func() float64 {
		count, err := n.metric("pontoon_examinations_total")
		must(t, err)
		return count
	}
	// Both are by busy, quiet and the other quiet rounds.
	var pushes, pulls [3]probe
	round := func(name string, kind int) {
		ctx, stop := context.WithCancel(t.Context())
		var pullers sync.WaitGroup
		for c := range 4 {
			pullers.Go(func() { pulls[kind].pull(ctx, n, c, *examinedImages) })
		}
		pushes[kind].join(probing(t, n, name, func(*probe) { pause(ctx, examinedRound) }))
		stop()
		pullers.Wait()
		must(t, pulls[kind].err)
	}
	probing(t, n, "warm", func(*probe) { pause(t.Context(), 5*time.Second) })
	var counts []float64
	for i := range examinedRounds {
		// The rule is about one tag, since the preview examines those that it is about.
		signers := fmt.Sprintf("signers: [{name: release, key: [%q, %q]}]\n", q.public, newQuill(t).public)
		n.setVerdicts(signers + fmt.Sprintf("require: [{name: signed, repositories: [%s, %s], tags: prod-0, signed_by: release}]\n", examinedRepo, millionRepo))
		before := examined()
		eventually(t, time.Minute, "examinations to begin", func() error {
			if pause(t.Context(), 50*time.Millisecond); examined() == before {
				return fmt.Errorf("none since %v", before)
			}
			return nil
		})
		round(fmt.Sprint("busy", i), 0)
		counts = append(counts, examined()-before)
		n.setVerdicts("require: []\n")
		eventually(t, time.Minute, "examinations to end", func() error {
			before := examined()
			if pause(t.Context(), 500*time.Millisecond); examined() > before {
				return fmt.Errorf("more than %v", before)
			}
			return nil
		})
		round(fmt.Sprint("quiet", i), 1+i%2)
	}
	if slices.Sort(counts); counts[0] < 2 || counts[len(counts)-1] >= float64(*examinedImages) {
		t.Errorf("examinations did not run all through the busy rounds: %v of %d images", counts, *examinedImages)
	}
	t.Logf("%d rounds of %v, with %v to %v examinations in each, median %v", examinedRounds, examinedRound, counts[0], counts[len(counts)-1], counts[len(counts)/2])
	for name, by := range map[string]*[3]probe{"pushes": &pushes, "pulls": &pulls} {
		at := func(p int, kinds ...int) float64 {
			var took []time.Duration
			for _, kind := range kinds {
				took = append(took, by[kind].during(time.Time{}, time.Now())...)
			}
			return percentile(took, p).Seconds() * 1000
		}
		t.Logf("%d %s during examinations: p50 %.2f ms, p99 %.2f ms; in between: p50 %.2f ms, p99 %.2f ms", len(by[0].done), name, at(50, 0), at(99, 0), at(50, 1, 2), at(99, 1, 2))
		t.Logf("%s: p99 %.2f times that in between; the goal is 1.1, and the noise between quiet rounds %.2f", name, at(99, 0)/at(99, 1, 2), at(99, 1)/at(99, 2))
	}
}

// pull fetches signed images, every second one by the tag that the rule is about.
func (p *probe) pull(ctx context.Context, n *node, client, images int) {
	r := at(n.url())
	defer r.client.CloseIdleConnections()
	for i := client; ctx.Err() == nil; i += 7 {
		began := time.Now()
		_, err := r.want(context.WithoutCancel(ctx), http.StatusOK, http.MethodGet, fmt.Sprint("/v2/"+examinedRepo+"/manifests/prod-", i%2*(i%images)),
			http.Header{"Accept": {mediaManifest}}, nil)
		p.mu.Lock()
		if p.done = append(p.done, acked{at: time.Now(), took: time.Since(began)}); err != nil {
			p.err = err
		}
		p.mu.Unlock()
		pause(ctx, 10*time.Millisecond)
	}
}

func fillSigned(t *testing.T, n *node, q quill, count int) {
	const repo = examinedRepo
	r := at(n.url())
	defer r.client.CloseIdleConnections()
	must(t, r.pushBlob(t.Context(), repo, []byte("{}")))
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(32)
	for i := range count {
		image := millionth(i)
		tag, body, blobs := q.signature(t, digestOf(image))
		group.Go(func() error {
			return cmp.Or(r.putManifest(ctx, repo, fmt.Sprint("prod-", i), mediaManifest, image), r.pushBlob(ctx, repo, blobs[1]),
				r.putManifest(ctx, repo, tag, mediaManifest, body.encode()))
		})
	}
	must(t, group.Wait())
}
