package perf

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var verifiedImages = flag.Int("perf.images", 1500, "number of images that TestMeasureSignatureVerification verifies in each round")

// The rounds are many and short for the same reason as plannedRounds.
const verifyRounds, verifyRound = 11, 3 * time.Second

// TestMeasureSignatureVerification measures manifest pushes and pulls on the leader while signatures are verified. Before
// each busy round a signer gets a new key, so that all signatures are read and verified again. The quiet rounds have no
// policy, so the result also includes the cost of evaluating the policy on each push and pull. It excludes a scanner's
// own work, which belongs on another machine.
func TestMeasureSignatureVerification(t *testing.T) {
	if !selected(t) {
		return
	}
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", NoAccessLog: true})
	n, q := d.Leader(time.Minute), harness.NewSigner(t)
	fillSigned(t, n, q, *verifiedImages)
	harness.Must(t, harness.NewClient(n.URL()).PushBlob(t.Context(), loadgen.ProbeRepo, []byte("{}")))
	d.WaitConverged()
	examined := func() float64 {
		count, err := n.Metric("pontoon_examinations_total")
		harness.Must(t, err)
		return count
	}
	type scenario struct{ pushes, pulls loadgen.Rounds }
	var busy, quiet scenario
	round := func(name string, s *scenario) {
		ctx, stop := context.WithCancel(t.Context())
		var pulls loadgen.Probe
		var pullers sync.WaitGroup
		for c := range 4 {
			pullers.Go(func() { pulls.Pull(ctx, n, c, *verifiedImages) })
		}
		s.pushes.Add(loadgen.WithProbe(t, n, name, func(*loadgen.Probe) { harness.Sleep(ctx, verifyRound) }))
		stop()
		pullers.Wait()
		harness.Must(t, pulls.Err)
		s.pulls.Add(&pulls)
	}
	loadgen.WithProbe(t, n, "warm", func(*loadgen.Probe) { harness.Sleep(t.Context(), 5*time.Second) })
	var counts []float64
	for i := range verifyRounds {
		// The rule covers only one tag, because the preview verifies every tag that it covers.
		signers := fmt.Sprintf("signers: [{name: release, key: [%q, %q]}]\n", q.PublicKeyFile, harness.NewSigner(t).PublicKeyFile)
		n.ApplyPolicy(signers + fmt.Sprintf("require: [{name: signed, repositories: [%s, %s], tags: prod-0, signed_by: release}]\n", loadgen.SignedRepo, loadgen.ProbeRepo))
		before := examined()
		harness.Eventually(t, time.Minute, "verification to start", func() error {
			if harness.Sleep(t.Context(), 50*time.Millisecond); examined() == before {
				return fmt.Errorf("none since %v", before)
			}
			return nil
		})
		round(fmt.Sprint("busy", i), &busy)
		counts = append(counts, examined()-before)
		n.ApplyPolicy("require: []\n")
		harness.Eventually(t, time.Minute, "verification to finish", func() error {
			before := examined()
			if harness.Sleep(t.Context(), 500*time.Millisecond); examined() > before {
				return fmt.Errorf("more than %v", before)
			}
			return nil
		})
		round(fmt.Sprint("quiet", i), &quiet)
	}
	if slices.Sort(counts); counts[0] < 2 || counts[len(counts)-1] >= float64(*verifiedImages) {
		t.Errorf("verification did not run throughout the busy rounds: %v of %d images", counts, *verifiedImages)
	}
	t.Logf("%d rounds of %v, with %v to %v verifications in each, median %v",
		verifyRounds, verifyRound, counts[0], counts[len(counts)-1], counts[len(counts)/2])
	t.Logf("pushes during verification (the target for the p99 is 1.2): %s", busy.pushes.Compare(quiet.pushes))
	t.Logf("pulls during verification (the target for the p99 is 1.2): %s", busy.pulls.Compare(quiet.pulls))
}

func fillSigned(t *testing.T, n *harness.Node, q harness.Signer, count int) {
	const repo = loadgen.SignedRepo
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	harness.Must(t, r.PushBlob(t.Context(), repo, []byte("{}")))
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(32)
	for i := range count {
		image := loadgen.NumberedManifest(i)
		tag, body, blobs := q.Signature(t, harness.DigestOf(image))
		group.Go(func() error {
			return cmp.Or(r.PutManifest(ctx, repo, fmt.Sprint("prod-", i), harness.MediaManifest, image), r.PushBlob(ctx, repo, blobs[1]),
				r.PutManifest(ctx, repo, tag, harness.MediaManifest, body.Encode()))
		})
	}
	harness.Must(t, group.Wait())
}
