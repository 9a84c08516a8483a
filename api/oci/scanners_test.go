package oci

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// scanHeaderAccess treats a request with the header Scans as coming from a scanner of that image.
type scanHeaderAccess struct{ staleAccess }

func (d scanHeaderAccess) Authorize(r *http.Request, asked ...policy.Access) (policy.Identity, error) {
	if image := r.Header.Get("Scans"); image != "" {
		return policy.Identity{Name: "scanner:s", Subject: "scanner:s", Method: policy.MethodScan, Image: image}, nil
	}
	return d.staleAccess.Authorize(r, asked...)
}

func TestScannerReadsOnlyItsImageAndAttachments(t *testing.T) {
	r := newRig(t, func(c *Config) {
		c.Access = scanHeaderAccess{}
		c.Limit = func(_ *http.Request, id policy.Identity) error {
			if id.Method == policy.MethodScan {
				return meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_UNSPECIFIED, "too many")
			}
			return nil
		}
	})
	push := func(tag, layer string) string { return r.putManifest("a", tag, r.image("a", nil, []byte(layer))) }
	platform, sibling, other := push("one", "layer"), push("two", "sibling's"), push("other", "other's")
	body := r.index(platform, sibling)
	index := sha(body)
	r.want(r.do("PUT", "/v2/a/manifests/v", strings.NewReader(string(body)), "Content-Type", meta.MediaTypeIndex), 201)
	tagOf := func(d, suffix string) string { return strings.Replace(d, ":", "-", 1) + suffix }
	push(tagOf(platform, ".att"), "attestation")
	push(tagOf(other, ".att"), "other's attestation")
	sbom := r.refer("a", platform, "application/spdx+json", nil)
	blob := func(content string) string { return "blobs/" + sha([]byte(content)) }
	for path, want := range map[string]int{
		"manifests/" + platform: 200, blob("layer"): 200, blob("{}"): 200, "referrers/" + platform: 200, "manifests/" + sbom: 200,
		"manifests/" + tagOf(platform, ".att"): 200, blob("attestation"): 200, "manifests/" + tagOf(platform, ".sig"): 404,
		"manifests/one": 403, "manifests/" + other: 403, blob("other's"): 403, blob("nobody's"): 403, "referrers/" + other: 403,
		"manifests/" + tagOf(other, ".att"): 403, blob("other's attestation"): 403, "tags/list": 403,
	} {
		for _, image := range []string{platform, index} {
			r.want(r.do("GET", "/v2/a/"+path, nil, "Scans", image), want)
			r.want(r.do("HEAD", "/v2/a/"+path, nil, "Scans", image), want)
		}
	}
	r.want(r.do("GET", "/v2/a/"+blob("sibling's"), nil, "Scans", index), 200)
	r.want(r.do("GET", "/v2/a/"+blob("sibling's"), nil, "Scans", platform), 403)
}

func TestScanDoesNotCountAsPull(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.config.Access = scanHeaderAccess{}
		r.restart()
		r.want(r.do("GET", "/v2/a/manifests/"+r.digest, nil, "Scans", r.digest), 200)
		r.pull()
		r.wantAfter(time.Hour, pullState{pulls: 1})
	})
}
