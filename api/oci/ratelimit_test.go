package oci

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type overLimit struct{ error }

func (overLimit) RetryAfter() string { return "7" }

func TestRateLimitExemptsReferrersAndOpenUploads(t *testing.T) {
	var over atomic.Bool
	var counted atomic.Int64
	r := newRig(t, func(c *Config) {
		c.Limit = func(*http.Request, policy.Identity) error {
			if !over.Load() {
				return nil
			}
			counted.Add(1)
			return overLimit{meta.Refuse(metav1.Kind_KIND_QUOTA, metav1.Noun_NOUN_UNSPECIFIED, "too many")}
		}
	})
	layer, bundle, signature, listed := []byte("layer"), []byte("bundle"), []byte("signature"), []byte("listed")
	image := r.putManifest("a", "v1", r.image("a", nil, layer))
	fallback := strings.Replace(image, ":", "-", 1)
	subject := map[string]any{"subject": map[string]any{"mediaType": typeImage, "digest": image, "size": 1}}
	referrer := r.putManifest("a", "sbom", r.image("a", subject, bundle))
	cosigns := r.putManifest("a", fallback+".sig", r.image("a", nil, signature))
	child := r.putManifest("a", "child", r.image("a", nil, listed))
	r.putManifest("a", fallback, r.index(child))
	copied := r.image("c", nil, layer)
	r.putManifest("c", strings.Replace(r.putManifest("c", "v1", copied), ":", "-", 1), copied) // as `cosign copy` does
	r.pushBlob("b", bundle)
	upload := r.begin("a")

	over.Store(true)
	for _, path := range []string{"", "a/referrers/" + image, "a/manifests/" + referrer, "a/manifests/sbom", "a/blobs/" + sha(bundle),
		"a/manifests/" + fallback + ".sig", "a/manifests/" + cosigns, "a/blobs/" + sha(signature), "a/blobs/" + sha(listed)} {
		r.want(r.do("GET", "/v2/"+path, nil), 200)
		r.want(r.do("HEAD", "/v2/"+path, nil), 200)
	}
	r.want(r.do("GET", "/v2/a/manifests/"+fallback+".att", nil), 404)
	r.want(r.do("PATCH", upload, strings.NewReader("more")), 202)
	if n := counted.Load(); n > 0 {
		t.Errorf("%d of these were counted", n)
	}
	for _, request := range []string{"GET _catalog", "GET a/tags/list", "GET a/manifests/v1", "GET a/manifests/" + image, "GET a/manifests/none",
		"GET c/manifests/v1", "GET c/blobs/" + sha(layer),
		"GET a/blobs/" + sha(layer), "GET b/blobs/" + sha(bundle), "POST a/blobs/uploads/", "DELETE a/manifests/" + referrer} {
		method, path, _ := strings.Cut(request, " ")
		if p := r.wantError(r.do(method, "/v2/"+path, nil), 429, "TOOMANYREQUESTS"); p.Header.Get("Retry-After") != "7" {
			t.Errorf("%s: %v", request, p.Header)
		}
	}
}
