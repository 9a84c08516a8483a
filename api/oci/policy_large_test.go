package oci

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var padding = strings.Repeat("x", meta.MaxInlineBody)

// setGate replaces the vulnerability policy with one that denies pulls from the repository a.
func (r *rig) setGate(revision uint64, g *metav1.Gate) {
	g.Name, g.Repositories, g.Severity, g.RefusePulls = "g", []string{"a"}, metav1.Severity_SEVERITY_HIGH, true
	r.commit(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "s"}}}}})
	r.commit(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{
		Revision: revision, Policy: &metav1.VerdictPolicy{Gates: []*metav1.Gate{g}},
	}}})
}

// pullOnly removes the push permission from all further requests.
func (r *rig) pullOnly() {
	r.access.reject = func(a policy.Access) error {
		if a.Verb == policy.Push {
			return meta.Refuse(metav1.Kind_KIND_DENIED, 0, "no")
		}
		return nil
	}
}

func (r *rig) tryPutIndex(tag string, body []byte) reply {
	return r.do("PUT", "/v2/a/manifests/"+tag, bytes.NewReader(body), "Content-Type", meta.MediaTypeIndex)
}

// largeIndexes returns two indexes of a clean image. The second also lists a vulnerable one under a key that only Go clients read.
func (r *rig) largeIndexes() (honest, ambiguous []byte) {
	clean, vulnerable := r.runnable("clean"), r.runnable("vulnerable")
	list := func(image []byte) []map[string]any {
		return []map[string]any{{"mediaType": meta.MediaTypeImage, "digest": r.putManifest("a", sha(image), image), "size": len(image)}}
	}
	index := map[string]any{"schemaVersion": 2, "mediaType": meta.MediaTypeIndex, "manifests": list(clean), "annotations": map[string]string{"pad": padding}}
	honest = r.json(index)
	index["Manifests"] = list(vulnerable)
	r.scanned(clean)
	r.scanned(vulnerable, &metav1.Finding{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH})
	return honest, r.json(index)
}

func TestLargeIndexCannotHidePlatformFromPolicy(t *testing.T) {
	r := newRig(t, nil)
	honest, ambiguous := r.largeIndexes()
	r.putManifest("a", "dev", ambiguous)
	r.gate(0, true)
	r.putManifest("a", "prod", honest)
	r.wantDenied(r.tryPutIndex("prod", ambiguous), http.StatusForbidden, "capitals")

	outer := r.json(map[string]any{"schemaVersion": 2, "mediaType": meta.MediaTypeIndex, "manifests": []map[string]any{
		{"mediaType": meta.MediaTypeIndex, "digest": sha(ambiguous), "size": len(ambiguous)},
	}})
	r.wantDenied(r.tryPutIndex("prod", outer), http.StatusForbidden, "capitals")
}

func TestALargeImageCannotHideUnderTheTagOfASignature(t *testing.T) {
	r := newRig(t, nil)
	withLayer := func(mediaType string) []byte {
		return r.image("a", map[string]any{
			"config":      map[string]any{"mediaType": "application/vnd.oci.image.config.v1+json", "digest": sha([]byte("{}")), "size": 2},
			"layers":      []map[string]any{{"mediaType": mediaType, "digest": sha([]byte("{}")), "size": 2}},
			"annotations": map[string]string{"pad": padding},
		})
	}
	image, signature := withLayer("application/vnd.oci.image.layer.v1.tar"), withLayer("application/vnd.dev.cosign.simplesigning.v1+json")
	tag := "sha256-" + strings.Repeat("a", 64)
	r.putManifest("a", tag+".att", image)
	r.putManifest("a", tag+".sig", signature)
	r.scanned(image, &metav1.Finding{Id: "CVE-1", Severity: metav1.Severity_SEVERITY_HIGH})
	r.setGate(0, &metav1.Gate{})
	r.pullOnly()
	r.wantDenied(r.do("GET", "/v2/a/manifests/"+tag+".att", nil), http.StatusForbidden, "CVE-1")
	r.want(r.do("GET", "/v2/a/manifests/"+tag+".sig", nil), http.StatusOK)
}
