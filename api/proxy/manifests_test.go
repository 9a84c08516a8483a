package proxy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const v1 = "hub/app/manifests/v1"

func TestFreshTagAndCachedDigestSkipUpstream(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		w.nodes[0].pull("v1", image)
		calls, writes := len(w.up.Requests()), w.writes.Load()
		time.Sleep(fresh - time.Second)
		w.nodes[1].pull("v1", image)
		time.Sleep(24 * time.Hour)
		w.nodes[0].pull(image.Digest.String(), image)
		w.equal("calls", len(w.up.Requests()), calls)
		for range 3 {
			w.nodes[2].pull(image.Digest.String(), image)
			time.Sleep(time.Hour)
		}
		w.equal("calls, with the login and the HEAD by which a new node identifies the upstream", len(w.up.Requests()), calls+2)
		w.equal("writes", w.writes.Load(), writes)
	})
}

func TestExpiredTagIsRevalidatedWithOneHead(t *testing.T) {
	run(t, func(w *testCluster) {
		first := w.up.AddImage("app", "v1", []byte("first"))
		w.up.Fail(http.MethodHead, "/manifests/", 0, remotetest.Slow(time.Second))
		w.concurrently(10, func(n *node) { w.equal("cold", n.get(v1).digest(), first.Digest) })
		w.equal("GETs for thirty clients on three nodes", w.up.Count(http.MethodGet, "/manifests/"), 1)

		time.Sleep(fresh)
		heads := w.up.Count(http.MethodHead, "")
		w.concurrently(10, func(*node) { w.equal("marked", w.nodes[0].get(v1).isStale(), false) })
		w.nodes[1].get(v1)
		w.equal("HEADs", w.up.Count(http.MethodHead, "")-heads, 1)
		w.equal("GETs", w.up.Count(http.MethodGet, "/manifests/"), 1)

		second := w.up.AddImage("app", "v1", []byte("second"))
		time.Sleep(fresh)
		w.equal("after a move", w.nodes[2].want(http.StatusOK, http.MethodHead, v1).digest(), second.Digest)
		w.nodes[0].get(manifestPath(first.Descriptor))
		w.equal("layers that a HEAD has fetched", w.up.Count("", second.Layers[0].Digest.String()), 0)
	})
}

func TestRevalidatingEveryPullRarelyWrites(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Fresh = 0 }))
		w.up.AddImage("app", "v1")
		w.nodes[0].get(v1)
		time.Sleep(time.Second)
		writes := w.writes.Load()
		for range 10 {
			time.Sleep(10 * time.Second)
			w.nodes[0].get(v1)
		}
		w.equal("HEADs", w.up.Count(http.MethodHead, "/v1"), 11)
		w.equal("writes", w.writes.Load()-writes, 1)
	})
}

// TestUpstreamFailureServesCacheAndNever404 verifies that cached content is served during an upstream failure and that
// other requests never get 404. The exception is a 401 from the upstream for a repository that is not cached (PROXY-4).
func TestUpstreamFailureServesCacheAndNever404(t *testing.T) {
	for name, c := range map[string]struct {
		fault  remotetest.Fault
		status int
	}{
		"down": {remotetest.Down(), 503}, "silent": {remotetest.Hang(), 503}, "500": {remotetest.Status(500), 503},
		"a page": {remotetest.HTML(200), 503}, "a balancer's 404": {remotetest.HTML(404), 503},
		"429": {remotetest.Limit(time.Hour), 429}, "401": {remotetest.Status(401), 503},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *testCluster) {
				image, other, n := w.up.AddImage("app", "v1", []byte("here")), w.up.AddImage("app", "v2", []byte("there")), w.nodes[0]
				n.pull("v1", image)
				w.up.Fail("", "", 0, c.fault)
				time.Sleep(time.Hour)
				started := time.Now()
				a := n.get(v1)
				if !a.isStale() || a.Header.Get("Age") != "3600" || time.Since(started) > 2*time.Second {
					w.Errorf("after %v: %v", time.Since(started), a.Header)
				}
				started = time.Now()
				n.pull("v1", image)
				w.equal("the wait of the next pull", time.Since(started), "0s")
				for _, path := range []string{"hub/app/manifests/v2", manifestPath(other.Descriptor), blobPath("hub/app", other.Layers[0]),
					"hub/app/referrers/" + other.Digest.String(), "hub/other/tags/list"} {
					status := c.status
					if name == "401" && strings.HasPrefix(path, "hub/other/") {
						status = 404
					}
					a := n.want(status, http.MethodGet, path)
					if (a.Header.Get("Retry-After") == "") != (status == 404) || strings.Contains(string(a.body), strings.TrimPrefix(remotetest.URL, "https://")) {
						w.Errorf("%s: %v %s", path, a.Header, a.body)
					}
				}
				a = n.get("hub/app/tags/list")
				w.equal("tags", fmt.Sprint(a.isStale(), " ", string(a.body)), `true {"name":"hub/app","tags":["v1","v2"]}`+"\n")
				w.equal("trouble", n.proxy.Trouble("hub/**") != "", true)
			})
		})
	}
}

func TestStaleTagIsServedForLimitedTime(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Stale = int64(time.Hour) }))
		image, n := w.up.AddImage("app", "v1"), w.nodes[0]
		n.pull("v1", image)
		time.Sleep(50 * time.Minute)
		n.get(v1)
		restore := w.up.Fail("", "", 0, remotetest.Status(401))
		time.Sleep(59 * time.Minute)
		n.get(v1)
		time.Sleep(time.Minute)
		n.want(503, http.MethodGet, v1)
		n.pull(image.Digest.String(), image)
		restore()
		time.Sleep(10 * time.Second)
		w.equal("marked", n.get(v1).isStale(), false)
	})
}

func TestUpstream404IsCachedBrieflyAndRemovesTag(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		w.up.AddImage("app", "other")
		n.want(404, http.MethodGet, v1)
		image := w.up.AddImage("app", "v1")
		n.want(404, http.MethodGet, v1)
		w.equal("calls", w.up.Count("", "/manifests/"), 1)
		w.up.Fail("", "/typo/", 0, remotetest.Status(401))
		n.want(404, http.MethodGet, "hub/typo/manifests/v1")
		n.want(403, http.MethodGet, "hub/typo/referrers/"+image.Digest.String())
		w.equal("failures", n.proxy.Figures().Failures, 0)
		time.Sleep(5 * time.Second)
		n.pull("v1", image)

		w.up.Remove("app", "v1")
		time.Sleep(fresh)
		n.want(404, http.MethodGet, v1)
		w.up.Fail("", "", 0, remotetest.Down())
		time.Sleep(fresh)
		n.want(503, http.MethodGet, v1)
		n.pull(image.Digest.String(), image)
	})
}

func TestTagMovingDuringFetch(t *testing.T) {
	run(t, func(w *testCluster) {
		first := w.up.AddImage("app", "v1", []byte("first"))
		var second remotetest.Image
		w.up.Fail(http.MethodGet, "/manifests/", 1, remotetest.Before(func() {
			second = w.up.AddImage("app", "v1", []byte("second"))
			w.up.Remove("app", first.Digest.String())
		}))
		w.equal("digest", w.nodes[0].get(v1).digest(), second.Digest)
	})
}

func TestCorruptOrInvalidManifestIsNotStored(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1")
		w.up.AddManifest("app", "junk", ocispec.MediaTypeImageManifest, []byte(`{"schemaVersion":2,"layers":7}`))
		w.up.Fail(http.MethodGet, image.Digest.String(), 1, remotetest.Lie())
		w.nodes[0].want(503, http.MethodGet, v1)
		w.nodes[0].want(503, http.MethodGet, "hub/app/manifests/junk")
		w.equal("kept", w.has(image.Descriptor), false)
		time.Sleep(2 * time.Second)
		w.nodes[0].pull("v1", image)
	})
}

func TestIndexPlatformsAreFetchedOnDemand(t *testing.T) {
	run(t, func(w *testCluster) {
		n := w.nodes[0]
		amd, arm, gone := w.up.AddImage("app", "", []byte("amd")), w.up.AddImage("app", "", []byte("arm")), w.up.AddImage("app", "", []byte("gone"))
		index := w.up.AddIndex("app", "v1", amd.Descriptor, arm.Descriptor, gone.Descriptor)
		w.up.Remove("app", gone.Digest.String())
		w.equal("index", string(n.get(v1).body), string(index.Body))
		n.pull(amd.Digest.String(), amd)
		n.want(404, http.MethodGet, manifestPath(gone.Descriptor))
		w.equal("calls for another platform", w.up.Count("", arm.Digest.String())+w.up.Count("", arm.Layers[0].Digest.String()), 0)

		// Only a proxy may store an index without its platforms. A push may not.
		a := finish(n.begin(http.MethodPut, "team/app/manifests/v1", index.Body, "Content-Type", index.MediaType), nil) //nolint:bodyclose // finish does
		w.equal("push of the index", fmt.Sprint(a.StatusCode, strings.Contains(string(a.body), "MANIFEST_BLOB_UNKNOWN")), "404 true")
	})
}

func TestLargeManifestIsFetched(t *testing.T) {
	run(t, func(w *testCluster) {
		body := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"a":%q}}`, ocispec.MediaTypeImageIndex, strings.Repeat("x", 100_000))
		w.up.AddManifest("app", "v1", ocispec.MediaTypeImageIndex, body)
		w.equal("whole", string(w.nodes[0].get(v1).body) == string(body), true)
	})
}

func TestProtectionAndFreezeOverrideUpstream(t *testing.T) {
	for name, c := range map[string]struct {
		rule   func(*testCluster)
		status int
	}{
		"a protection": {func(w *testCluster) {
			w.applyPolicy(&metav1.Policy{Protections: []*metav1.Protection{
				{Name: "releases", Repositories: []string{"hub/**"}, Tags: []string{"v1"}, Move: []string{"nobody"}, Delete: []string{"nobody"}},
			}})
		}, 200},
		"a freeze": {func(w *testCluster) {
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "**", Reason: "audit", Ttl: int64(time.Hour)}}}))
		}, 403},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *testCluster) {
				w.must(w.setProxy(func(p *metav1.Proxy) { p.Stale = p.GetFresh() }))
				image, n := w.up.AddImage("app", "v1", []byte("first")), w.nodes[0]
				n.pull("v1", image)
				c.rule(w)
				w.up.AddImage("app", "v2", []byte("other"))
				for _, change := range []func(){func() { w.up.AddImage("app", "v1", []byte("second")) }, func() { w.up.Remove("app", "v1") }} {
					change()
					time.Sleep(fresh)
					a := n.get(v1)
					w.equal("answer", fmt.Sprint(a.isStale(), " ", a.digest()), "true "+image.Digest)
				}
				n.want(c.status, http.MethodGet, "hub/app/manifests/v2")
			})
		})
	}
}

func TestWithoutQuorumUncachedContentIs503(t *testing.T) {
	run(t, func(w *testCluster) {
		image, other, n := w.up.AddImage("app", "v1", []byte("here")), w.up.AddImage("app", "v2", []byte("there")), w.nodes[0]
		n.pull("v1", image)
		calls := len(w.up.Requests())
		w.noQuorum.Store(true)
		n.pull(image.Digest.String(), image)
		for _, path := range []string{v1, manifestPath(other.Descriptor), blobPath("hub/app", other.Layers[0])} {
			n.want(503, http.MethodGet, path)
		}
		w.equal("calls", len(w.up.Requests()), calls)
	})
}

func TestASlowLeaderDoesNotFailACacheMiss(t *testing.T) {
	run(t, func(w *testCluster) {
		image := w.up.AddImage("app", "v1", []byte("layer"))
		w.slowLeader.Store(true)
		w.nodes[0].pull(image.Digest.String(), image)
	})
}

func TestListsComeFromUpstreamOrCacheDuringOutage(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		for _, tag := range []string{"c", "a", "b"} {
			w.up.AddImage("app", tag)
		}
		w.equal("all", string(n.get("hub/app/tags/list").body), `{"name":"hub/app","tags":["a","b","c","v1"]}`+"\n")
		page := w.nodes[0].get("hub/app/tags/list?n=2&last=a")
		w.equal("page", string(page.body)+page.Header.Get("Link"), `{"name":"hub/app","tags":["b","c"]}`+"\n"+`</v2/hub/app/tags/list?last=c&n=2>; rel="next"`)
		w.equal("lists that were asked for", w.up.Count("", "/tags/list"), 1)
		n.want(404, http.MethodGet, "hub/none/tags/list")

		signature := w.up.AddReferrer("app", image.Descriptor, "application/signature", []byte("signed"))
		w.up.AddReferrer("app", image.Descriptor, "application/sbom", []byte("parts"))
		path := "hub/app/referrers/" + image.Digest.String()
		referrers := func(query string) string {
			a := n.get(path + query)
			var index ocispec.Index
			w.must(json.Unmarshal(a.body, &index))
			return fmt.Sprint(len(index.Manifests), a.isStale(), strings.Contains(string(a.body), signature.Digest.String()))
		}
		w.equal("referrers", referrers(""), "2 false true")
		w.equal("of a type", referrers("?artifactType=application/sbom"), "1 false false")

		restore := w.up.Fail("", "", 0, remotetest.Down())
		time.Sleep(fresh)
		n.want(503, http.MethodGet, path) // An empty list would imply that the image is unsigned.
		restore()
		n.pull("v1", image)
		w.up.Fail("", "", 0, remotetest.Down())
		time.Sleep(fresh)
		w.equal("in an outage", referrers(""), "2 true true")
	})
}

func TestALongListOfReferrersHasPages(t *testing.T) {
	run(t, func(w *testCluster) {
		subject, want := w.up.AddImage("app", "v1"), 3
		next := 0
		w.up.Fail(http.MethodGet, "/referrers/", 0, func(out http.ResponseWriter, r *http.Request, _ http.Handler) {
			d := ocispec.Descriptor{MediaType: subject.MediaType, Digest: subject.Digest.Algorithm().FromString(fmt.Sprint(next)), Size: 1}
			d.Annotations = map[string]string{"long": strings.Repeat("x", 1500<<10)}
			if next++; next < want {
				out.Header().Set("Link", fmt.Sprintf(`<%s?page=%d>; rel="next"`, r.URL.Path, next))
			}
			out.Header().Set("Content-Type", ocispec.MediaTypeImageIndex)
			json.NewEncoder(out).Encode(map[string]any{"schemaVersion": 2, "mediaType": ocispec.MediaTypeImageIndex, "manifests": []ocispec.Descriptor{d}})
		})
		var pages []int
		for path := "hub/app/referrers/" + subject.Digest.String(); path != "" && len(pages) <= want; {
			a, index := w.nodes[0].get(path), ocispec.Index{}
			w.must(json.Unmarshal(a.body, &index))
			pages = append(pages, len(index.Manifests))
			path, _, _ = strings.Cut(strings.TrimPrefix(a.Header.Get("Link"), "</v2/"), ">")
		}
		w.equal("pages", pages, "[2 1]")
	})
}

func TestHangingUpstreamDoesNotBlockOtherProxies(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Repositories = "other/**" }))
		w.up.AddImage("app", "v1")
		w.up.Fail("", "/silent/", 0, remotetest.Hang())
		var clients sync.WaitGroup
		var answered atomic.Int64
		for i := range 300 {
			clients.Go(func() { w.nodes[0].want(503, http.MethodGet, fmt.Sprint("hub/silent/manifests/", i)); answered.Add(1) })
		}
		time.Sleep(time.Second)
		w.equal("refused at once", answered.Load(), 300-256)
		w.nodes[0].get("other/app/manifests/v1")
		clients.Wait()
	})
}

func TestMappedNameIsAuthorizedBeforeFetch(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Namespaces, p.Allow = []string{"docker.io"}, []string{"library/*"} }))
		w.applyPolicy(&metav1.Policy{Rules: []*metav1.Rule{
			{Name: "a", Who: []string{"user:ann"}, Role: "viewer", Repositories: []string{"hub/**"}},
			{Name: "b", Who: []string{"user:bob"}, Role: "viewer", Repositories: []string{"library/**"}},
		}})
		image, n := w.up.AddImage("library/app", "v1", []byte("layer")), w.nodes[0]
		w.up.AddImage("private/app", "v1", []byte("layer"))
		paths := []string{"manifests/v1", "manifests/" + image.Digest.String(), "blobs/" + image.Layers[0].Digest.String(), "tags/list", "referrers/" + image.Digest.String()}
		for _, path := range paths {
			n.want(403, http.MethodGet, "library/app/"+path+"?ns=docker.io", "As", "user:bob")
			n.want(403, http.MethodHead, "hub/library/app/"+path, "As", "user:bob")
			n.want(403, http.MethodGet, "hub/private/app/"+path, "As", "user:ann")
		}
		n.want(404, http.MethodGet, "library/app/manifests/v1?ns=ghcr.io", "As", "user:bob")
		w.equal("calls", w.up.Requests(), "[]")
		for _, path := range paths {
			n.get("library/app/"+path+"?ns=docker.io", "As", "user:ann")
			n.get("hub/library/app/"+path+"?ns=docker.io", "As", "user:ann")
		}
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Allow = []string{"other/*"} }))
		for _, path := range paths {
			n.want(403, http.MethodGet, "hub/library/app/"+path, "As", "user:ann")
		}
	})
}

func TestProxyMatchesLongestPrefixAndNamespace(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Repositories, p.Upstream = "hub/base/**", "library" }))
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Repositories, p.Namespaces = "**", []string{"docker.io"} }))
		for i, name := range [][2]string{{"hub/base/app", "library/app"}, {"hub/based", "based"}, {"hub", "hub"}, {"team/app", "team/app"}} {
			image := w.up.AddImage(name[1], "v1", []byte{byte(i)})
			w.equal(name[0], w.nodes[0].get(name[0]+"/manifests/v1").digest(), image.Digest)
		}
		w.nodes[0].get("team/app/manifests/v1?ns=docker.io")
		w.nodes[0].want(404, http.MethodGet, "team/app/manifests/v1?ns=ghcr.io")
	})
}

func TestProxiedAndPushedContentCannotMix(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		n.pull("v1", image)
		refused := func(words string) {
			for _, request := range []string{
				"POST hub/app/blobs/uploads/", "PUT " + v1, "POST hub/app/blobs/uploads/?from=hub/app&mount=" + image.Layers[0].Digest.String(),
			} {
				method, path, _ := strings.Cut(request, " ")
				var body []byte
				if method == http.MethodPut {
					body = image.Body
				}
				a := finish(n.begin(method, path, body, "Content-Type", image.MediaType), nil) //nolint:bodyclose // finish does
				if a.StatusCode != 403 || !strings.Contains(string(a.body), words) {
					w.Errorf("%s: %d %s", request, a.StatusCode, a.body)
				}
			}
		}
		refused("hub/app is in the pull-through cache hub/**")
		for _, c := range []*metav1.Command{
			{Kind: &metav1.Command_PromoteContent{PromoteContent: &metav1.PromoteContent{Repository: "hub/new", From: "hub/app"}}},
			{Kind: &metav1.Command_RestoreContent{RestoreContent: &metav1.RestoreContent{Repository: "hub/app"}}},
			{Kind: &metav1.Command_RestoreRepository{RestoreRepository: &metav1.RestoreRepository{Repository: "hub/new"}}},
		} {
			w.equal(c.String(), meta.NounOf(w.propose(c)), metav1.Noun_NOUN_PROXY)
		}

		n.want(201, http.MethodPost, "team/app/blobs/uploads/?from=hub/app&mount="+image.Layers[0].Digest.String())
		for _, pattern := range []string{"team/**", "**"} {
			err := w.setProxy(func(p *metav1.Proxy) { p.Repositories = pattern })
			w.equal(pattern, err, pattern+" includes team/app, which has pushed images: give the cache its own prefix")
		}

		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: "hub/**"}}}))
		refused("delete the repository first")
		n.pull("v1", image)
		w.must(w.setProxy(func(*metav1.Proxy) {}))
	})
}
