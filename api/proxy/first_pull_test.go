package proxy_test

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestTheFirstPullThroughACacheIsHeldUntilTheScanIsDone(t *testing.T) {
	for status, found := range map[int][]*metav1.Finding{
		http.StatusOK: nil, http.StatusForbidden: {{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH}},
	} {
		run(t, func(w *testCluster) {
			image, n := w.up.AddImage("app", "", []byte("layer")), w.nodes[0]
			w.up.AddIndex("app", "v1", image.Descriptor)
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}}}))
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
				Gates: []*metav1.Gate{{
					Name: "g", Repositories: []string{"hub/**"}, Tags: []string{"v*"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: true, DenyUnscanned: true,
				}},
			}}}}))
			// The index itself is held too if its platform was prefetched first.
			index := n.do(http.MethodGet, "hub/app/manifests/v1")
			if index.StatusCode != http.StatusOK && index.StatusCode != http.StatusTooManyRequests {
				w.Fatalf("the index: got status %d", index.StatusCode)
			}
			n.want(http.StatusTooManyRequests, http.MethodGet, manifestPath(image.Descriptor)) // no scan completes in time

			var pull sync.WaitGroup
			defer pull.Wait()
			pull.Go(func() { n.want(status, http.MethodGet, manifestPath(image.Descriptor)) })
			synctest.Wait()
			d, err := meta.ParseDigest(image.Digest.String())
			w.must(err)
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
				Repository: "hub/app", Digest: d.Bytes(), Scanner: "s", Add: found, Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE},
			}}}))
		})
	}
}

func TestTheFirstPullOfAScannedImageWaitsForTheUpstreamsVEX(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		vex := w.up.AddReferrer("app", image.Descriptor, "application/vnd.openvex+json", []byte("vex"))
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}}}))
		w.setVerdictPolicy(&metav1.VerdictPolicy{
			Gates: []*metav1.Gate{{Name: "g", Repositories: []string{"hub/**"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: true}},
		})
		put := func(c *metav1.PutReport) {
			c.Repository, c.Digest, c.Scanner = "hub/app", w.packed(image.Descriptor).Bytes(), "s"
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: c}}))
		}
		n.fetchOnly("v1")
		put(&metav1.PutReport{
			Add:    []*metav1.Finding{{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH}},
			Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE},
		})
		var pull sync.WaitGroup
		defer pull.Wait()
		pull.Go(func() { n.want(http.StatusOK, http.MethodGet, v1) })
		time.Sleep(5 * time.Second)
		put(&metav1.PutReport{Attachments: &metav1.AttachmentReport{
			Documents:  []*metav1.Document{{Kind: "vex", Manifest: w.packed(vex.Descriptor).Bytes()}},
			Statements: []*metav1.Finding{{Id: "CVE-1", VexHonoured: true}},
		}})
	}, func(w *testCluster) { w.trustedVEX = []string{"hub/**"} })
}
