package oci

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestResponsesWarnWhenPolicyFailsOpen(t *testing.T) {
	r := newRig(t, nil)
	r.gate(0, true)
	r.commit(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s", Trouble: "down"}}}}})
	image := r.runnable("")
	check := func(tag string, want bool) {
		t.Helper()
		for _, p := range []reply{r.want(r.tryPutImage("a", tag, image), http.StatusCreated), r.want(r.do("GET", "/v2/a/manifests/"+tag, nil), http.StatusOK)} {
			if got := p.Header.Get("Warning"); strings.HasPrefix(got, `299 - "vulnerability policy g: it passes unscanned`) != want {
				t.Errorf("%s: status %d has the warning %q", tag, p.StatusCode, got)
			}
		}
	}
	check("dev", false)
	check("prod", true)
	r.scanned(image)
	check("prod", false)
}

func TestAPullIsHeldUntilItsScanHasCompleted(t *testing.T) {
	for status, found := range map[int][]*metav1.Finding{
		http.StatusOK: nil, http.StatusForbidden: {{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH}},
	} {
		r := newRig(t, nil)
		image := r.runnable("")
		r.putManifest("a", "prod", image)
		r.setGate(0, &metav1.Gate{DenyUnscanned: true})
		r.pullOnly()
		requested := false
		r.ledger.reject = func(c *metav1.Command) error {
			if c.GetWantExaminations() != nil {
				requested = true
				r.scanned(image, found...)
			}
			return nil
		}
		if r.want(r.do("GET", "/v2/a/manifests/prod", nil), status); !requested {
			t.Error("the pull did not request a scan")
		}
	}
}

func TestALargeManifestFromBeforeVersion10IsCheckedByItsBody(t *testing.T) {
	r := newRig(t, nil)
	honest, ambiguous := r.largeIndexes()
	r.ledger.reject = func(c *metav1.Command) error {
		if put := c.GetPutManifest(); put != nil {
			put.Nature = metav1.ManifestNature_MANIFEST_NATURE_UNSPECIFIED
		}
		return nil
	}
	r.putManifest("a", "honest", honest)
	r.putManifest("a", "ambiguous", ambiguous)
	r.ledger.reject = nil
	r.setGate(0, &metav1.Gate{})

	outer := r.json(map[string]any{"schemaVersion": 2, "mediaType": meta.MediaTypeIndex, "manifests": []map[string]any{
		{"mediaType": meta.MediaTypeIndex, "digest": sha(honest), "size": len(honest)},
	}})
	r.wantDenied(r.tryPutIndex("outer", outer), http.StatusForbidden, "push it again")
	r.pullOnly()
	r.want(r.do("GET", "/v2/a/manifests/honest", nil), http.StatusOK)
	r.wantDenied(r.do("GET", "/v2/a/manifests/ambiguous", nil), http.StatusForbidden, "capitals")
	r.access.reject = nil
	r.putManifest("a", "honest", honest)
	r.putManifest("a", "outer", outer)
}
