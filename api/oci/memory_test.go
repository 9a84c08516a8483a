package oci

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// annotatedReferrer returns a referrer of the digest of subject.
func annotatedReferrer(r *rig, subject string, count int) []byte {
	annotations := map[string]string{}
	for i := range count {
		annotations[fmt.Sprint(i)] = ""
	}
	return r.json(map[string]any{
		"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "annotations": annotations,
		"subject": map[string]any{"digest": sha([]byte(subject)), "size": 1},
	})
}

func TestRequestsNeedMemoryOnlyFromTheirOwnPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(5 << 20)
		r := configureRig(t, mem.New(1<<20), func(c *Config) { c.Memory = b })
		h, err := New(r.config)
		if err != nil {
			t.Fatal(err)
		}
		send := func(method, path string, body []byte) *httptest.ResponseRecorder {
			res := httptest.NewRecorder()
			h.ServeHTTP(res, httptest.NewRequest(method, path, io.MultiReader(bytes.NewReader(body))))
			return res
		}
		small := annotatedReferrer(r, "small", 20)
		for i := range 1001 {
			send("PUT", fmt.Sprintf("/v2/app/manifests/%0100d", i), small)
		}
		for i := range 200 {
			send("PUT", fmt.Sprintf("/v2/r/%0250d/manifests/v1", i), small)
		}
		for i := range 3 {
			send("PUT", "/v2/app/manifests/inline", annotatedReferrer(r, "inline", 5000+i))
		}
		inlineReferrers := "/v2/app/referrers/" + sha([]byte("inline"))
		if n := strings.Count(send("GET", inlineReferrers, nil).Body.String(), `"4999"`); n != 3 {
			t.Errorf("%d of 3 referrers are listed with their annotations", n)
		}
		checkSummary(r, "app", sha(annotatedReferrer(r, "inline", 5000)))
		requests := []struct {
			method, path string
			body         []byte
			pool         *budget.Pool
		}{
			{"PUT", "/v2/app/manifests/small", small, nil},
			{"PUT", "/v2/app/manifests/inline", annotatedReferrer(r, "inline", 5000), b.Manifests},
			{"PUT", "/v2/app/manifests/large", annotatedReferrer(r, "large", 20_000), b.LargeManifests},
			{"GET", "/v2/app/manifests/inline", nil, nil},
			{"HEAD", "/v2/app/manifests/large", nil, nil},
			{"GET", "/v2/app/manifests/large", nil, b.LargeManifests},
			{"GET", "/v2/app/referrers/" + sha([]byte("small")), nil, nil},
			{"GET", inlineReferrers, nil, b.Listings},
			{"GET", "/v2/app/referrers/" + sha([]byte("large")), nil, b.LargeManifests},
			{"GET", "/v2/app/tags/list?n=10000&last=a", nil, nil},
			{"GET", "/v2/app/tags/list?n=10000", nil, b.Listings},
			{"GET", "/v2/app/_oci/tag-history/small", nil, b.Listings},
			{"GET", "/v2/_catalog", nil, b.Listings},
			{"GET", "/v1/search?q=r", nil, nil},
			{"GET", "/v1/search?q=r&n=1000", nil, b.Listings},
		}
		for i, full := range []*budget.Pool{b.AdminRequests, b.Manifests, b.LargeManifests, b.Listings} {
			others := full.Reserve()
			others.Resize(1 << 30)
			for _, req := range requests {
				res := send(req.method, req.path, req.body)
				ok := res.Code < http.StatusMultipleChoices
				if req.pool == full {
					ok = res.Code == http.StatusTooManyRequests && res.Header().Get("Retry-After") != ""
				}
				if !ok {
					t.Errorf("with pool %d full, %s %s got %d: %.100s", i, req.method, req.path, res.Code, res.Body)
				}
			}
			others.Release()
		}
		for _, s := range b.Stats() {
			if s.Reserved != 0 {
				t.Errorf("memory was not released: %+v", s)
			}
		}
	})
}

// checkSummary checks that the summaries of a manifest with many annotations omit them, and do not replace the row in the cache.
func checkSummary(r *rig, repository, digest string) {
	d, _ := meta.ParseDigest(digest)
	err := r.ledger.View(r.t.Context(), meta.Read{}, func(v *meta.View) error {
		summary, _ := v.ManifestSummary(repository, d)
		whole, _ := v.Manifest(repository, d)
		if len(summary.GetAnnotations()) > 0 || len(whole.GetAnnotations()) == 0 || summary.GetSize() != whole.GetSize() {
			r.t.Errorf("the summary is %.200s, and the row %.200s", summary, whole)
		}
		referrers, err := v.ReferrerSummaries(repository, meta.Digest(summary.GetSubject()), "", 100)
		if len(referrers) != 3 || len(referrers[0].GetAnnotations()) > 0 {
			r.t.Errorf("expected 3 referrers without annotations, got %d", len(referrers))
		}
		return err
	})
	if err != nil {
		r.t.Fatal(err)
	}
}

func TestPlaceholderCheckDoesNotDecodeEmptyDescriptors(t *testing.T) {
	body := fmt.Appendf(nil, `{"x":%q,"Layers":[{}%s]}`, sha([]byte("{}")), strings.Repeat(",{}", 200_000))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	isPlaceholder(body)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 20<<20 {
		t.Errorf("allocated %d bytes", allocated)
	}
}

func TestWaitForPolicyReleasesParsingMemory(t *testing.T) {
	for method, values := range map[string]int{"PUT": 30_000, "GET": 60_000} {
		b := budget.New(5 << 20)
		r := newRig(t, func(c *Config) { c.Memory = b })
		image := fmt.Appendf(nil, `{"x":[0%s],%s`, strings.Repeat(",0", values), r.runnable("")[1:])
		r.putManifest("a", "dev", image)
		r.ledger.reject = func(c *metav1.Command) error {
			if c.GetWantExaminations() != nil {
				if s := b.Stats(); s[0].Reserved > 0 || s[1].Reserved > 1<<20 {
					t.Errorf("%s waits with %+v", method, s[:2])
				}
				r.scanned(image)
			}
			return nil
		}
		r.setGate(0, &metav1.Gate{DenyUnscanned: true})
		if method == "PUT" {
			r.putManifest("a", "prod", image)
			continue
		}
		r.pullOnly()
		r.want(r.do("GET", "/v2/a/manifests/dev", nil), http.StatusOK)
	}
}
