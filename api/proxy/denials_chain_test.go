package proxy_test

import (
	"net/http"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// withEdge runs test with a new cluster, whose cache hub/** has the cache of w as its upstream.
func (w *testCluster) withEdge(test func(edge *testCluster)) {
	runInBubble(w.T, func(edge *testCluster) {
		edge.up.Fail("", "", 0, func(rw http.ResponseWriter, r *http.Request, _ http.Handler) { w.nodes[0].oci.ServeHTTP(rw, r) })
		edge.must(edge.setProxy(func(p *metav1.Proxy) { p.Upstream = "hub" }))
		test(edge)
	})
}

func TestADenialPassesThroughAChainOfCaches(t *testing.T) {
	run(t, func(first *testCluster) {
		first.up.Fail(http.MethodHead, "/manifests/", 0, asPontoon)
		image := first.up.AddImage("app", "v1")
		first.withEdge(func(second *testCluster) {
			second.withEdge(func(third *testCluster) {
				third.nodes[0].pull("v1", image)
				allow := first.up.Fail(http.MethodGet, "/manifests/", 0, denyAsPontoon)
				time.Sleep(time.Minute)
				third.nodes[0].want(403, http.MethodGet, manifestPath(image.Descriptor))
				third.nodes[0].want(403, http.MethodGet, v1)
				third.equal("trouble", third.nodes[0].proxy.Trouble("hub/**"), "")
				allow()
				time.Sleep(time.Minute)
				third.nodes[0].get(v1)
			})
		})
	})
}

func (w *testCluster) parseDigest(d ocispec.Descriptor) []byte {
	parsed, err := meta.ParseDigest(d.Digest.String())
	w.must(err)
	return parsed.Bytes()
}

func (w *testCluster) deleteRepository() {
	deletion := &metav1.DeleteRepository{Repository: "hub/app", Limit: 100}
	w.must(w.propose(&metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: deletion}}))
}

func TestARevokedImageIsDeniedAfterTheUpstreamHasDeletedIt(t *testing.T) {
	run(t, func(central *testCluster) {
		platform, kept := central.up.AddImage("app", "", []byte("bad")), central.up.AddImage("app", "", []byte("good"))
		index := central.up.AddIndex("app", "v1", platform.Descriptor)
		revoked := []string{manifestPath(platform.Descriptor), manifestPath(index.Descriptor)}
		central.withEdge(func(middle *testCluster) {
			middle.withEdge(func(edge *testCluster) {
				edge.nodes[0].get(v1)
				for _, image := range []remotetest.Image{platform, kept} {
					edge.nodes[0].pull(image.Digest.String(), image)
				}
				time.Sleep(time.Minute)
				revocation := &metav1.Revocation{
					What: metav1.Revoked_REVOKED_IMAGE, Id: central.parseDigest(index.Descriptor), Repositories: "**", Reason: "malware",
				}
				central.must(central.propose(&metav1.Command{
					Kind: &metav1.Command_SetRevocation{SetRevocation: &metav1.SetRevocation{Revocation: revocation}},
				}))
				pushable := &metav1.RemoveProxy{Repositories: "hub/**"}
				central.must(central.propose(&metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: pushable}}))
				central.deleteRepository()
				middle.deleteRepository()
				for _, path := range revoked {
					edge.nodes[1].want(403, http.MethodGet, path)
					middle.nodes[0].want(404, http.MethodGet, path)
					central.nodes[0].want(404, http.MethodGet, path)
				}
				edge.nodes[1].get(manifestPath(kept.Descriptor))
			})
		})
	})
}
