package oci

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// gate sets a vulnerability policy for a:prod, and a scanner whose reports the test writes.
func (r *rig) gate(revision uint64, refusePulls bool) {
	r.commit(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}}})
	r.commit(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Revision: revision, Policy: &metav1.VerdictPolicy{
		Gates: []*metav1.Gate{{Name: "g", Repositories: []string{"a"}, Tags: []string{"prod"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: refusePulls}},
	}}}})
}

func (r *rig) runnable(note string) []byte {
	config := map[string]any{"mediaType": "application/vnd.oci.image.config.v1+json", "digest": sha([]byte("{}")), "size": 2}
	return r.image("a", map[string]any{"config": config, "annotations": map[string]string{"note": note}})
}

func (r *rig) scanned(image []byte, found ...*metav1.Finding) {
	r.commit(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: "a", Digest: r.parse(sha(image)).Bytes(), Scanner: "s", Add: found, Report: &metav1.Report{Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE},
	}}})
}

func TestTagPushWaitsForScan(t *testing.T) {
	for _, note := range []string{"small", strings.Repeat("large", meta.MaxInlineBody)} {
		r := newRig(t, nil)
		r.gate(0, false)
		image := r.runnable(note)
		r.wantDenied(r.tryPutImage("a", "prod", image), http.StatusForbidden, "pontoon promote a@"+sha(image)+" a:prod")
		r.putManifest("a", "dev", image)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		w := httptest.NewRecorder()
		r.handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "PUT", "/v2/a/manifests/prod", bytes.NewReader(image)))
		if late := ctx.Err() != nil; !late && (w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "1" || !strings.Contains(w.Body.String(), "still being verified or scanned")) {
			t.Errorf("a wait in vain: %d %v %s", w.Code, w.Header(), w.Body)
		}
		cancel()

		next := r.runnable(note + "er")
		r.putManifest("a", "dev", next)
		r.ledger.reject = func(c *metav1.Command) error {
			if c.GetWantExaminations() != nil {
				r.scanned(next)
			}
			return nil
		}
		r.putManifest("a", sha(next)+"?tag=v1&tag=prod", next)
		r.want(r.do("GET", "/v2/a/manifests/prod", nil), http.StatusOK)
	}
}

// scannerAccess authenticates every request as the scanner of one image.
type scannerAccess struct {
	Access
	image string
}

func (a scannerAccess) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: "s", Method: policy.MethodScan, Image: a.image}, nil
}

func TestVulnerabilityPolicyWarnsOrDeniesPulls(t *testing.T) {
	r := newRig(t, nil)
	image := r.runnable("")
	d := r.putManifest("a", "prod", image)
	r.scanned(image, &metav1.Finding{Id: "CVE-1", Package: "xz", Fixed: "2", Severity: metav1.Severity_SEVERITY_HIGH})
	warned := func(method, reference string, want bool) {
		t.Helper()
		if got := r.want(r.do(method, "/v2/a/manifests/"+reference, nil), http.StatusOK).Header.Get("Warning"); strings.HasPrefix(got, `299 - "vulnerability policy g: it has CVE-1`) != want {
			t.Errorf("%s %s: Warning is %q", method, reference, got)
		}
	}
	r.gate(0, true)
	warned("GET", d, true) // A caller who may push, such as a signer or a builder that checks its cache, only gets a warning.
	r.access.reject = func(a policy.Access) error {
		if a.Verb == policy.Push {
			return meta.Refuse(metav1.Kind_KIND_DENIED, 0, "no")
		}
		return nil
	}
	warned("HEAD", "prod", true)
	warned("HEAD", d, false)
	for _, reference := range []string{"prod", d} {
		r.wantDenied(r.do("GET", "/v2/a/manifests/"+reference, nil), http.StatusForbidden, "CVE-1 (high) in xz")
	}
	r.config.Access = scannerAccess{r.access, d}
	_, scanners := r.node()
	r.want(r.do("GET", scanners+"/v2/a/manifests/"+d, nil), http.StatusOK)
	r.gate(1, false)
	warned("GET", "prod", true)
}

func TestAPolicyDeniesTheHeadWithWhichARuntimePulls(t *testing.T) {
	const pushing, pulling = meta.MediaTypeImage + ", */*", meta.MediaTypeImage + ", " + meta.MediaTypeIndex + ", */*"
	r := newRig(t, nil)
	image := r.runnable("")
	d := r.putManifest("a", "prod", image)
	head := func(agent, accept string, status int) {
		t.Helper()
		for _, reference := range []string{"prod", d} {
			r.want(r.do("HEAD", "/v2/a/manifests/"+reference, nil, "User-Agent", agent, "Accept", accept), status)
		}
	}
	r.scanned(image, &metav1.Finding{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH})
	r.gate(0, true)
	head("containerd/v2", pulling, http.StatusOK)
	r.pullOnly()
	head("containerd/v2", pushing, http.StatusOK)
	head("notation/1.3", pulling, http.StatusOK)
	head("containerd/v2", pulling, http.StatusForbidden)
}
