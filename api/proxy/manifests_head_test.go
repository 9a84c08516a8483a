package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestHeadOfUncachedManifestCostsNoGet(t *testing.T) {
	run(t, func(w *testCluster) {
		image, other := w.up.AddImage("app", "v1", []byte("pulled")), w.up.AddImage("app", "v2", []byte("only resolved"))
		for _, n := range w.nodes {
			a := n.want(200, http.MethodHead, v1)
			w.equal("descriptor", fmt.Sprint(a.digest(), a.Header.Get("Content-Type"), a.Header.Get("Content-Length")), fmt.Sprint(image.Digest.String(), image.MediaType, image.Size))
		}
		w.equal("HEADs", w.up.Count(http.MethodHead, "/manifests/"), 1)
		w.nodes[0].want(200, http.MethodHead, "hub/app/manifests/v2")
		w.nodes[0].want(200, http.MethodHead, manifestPath(other.Descriptor))
		w.nodes[0].want(404, http.MethodHead, "hub/app/manifests/none")
		w.equal("GETs", w.up.Count(http.MethodGet, "/manifests/"), 0)

		// containerd continues by digest, and never requests the tag again.
		time.Sleep(time.Hour)
		w.nodes[1].pull(image.Digest.String(), image)
		w.up.Fail("", "", 0, remotetest.Down())
		a := w.nodes[2].get(v1)
		w.equal("offline", fmt.Sprint(a.digest(), " ", a.Header.Get("Age")), image.Digest+" 3600")
		w.equal("offline HEAD", w.nodes[2].want(200, http.MethodHead, "hub/app/manifests/v2").digest(), other.Digest)
	})
}

func TestRemovedTagIsNotDescribedInAnOutage(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.AddImage("app", "v1")
		w.nodes[0].want(200, http.MethodHead, v1)
		w.up.Remove("app", "v1")
		time.Sleep(fresh)
		w.nodes[0].want(404, http.MethodHead, v1)
		w.up.Fail("", "", 0, remotetest.Down())
		w.nodes[1].want(503, http.MethodHead, v1)
	})
}

func TestKeepRemovedTags(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.KeepRemovedTags, p.Stale = true, int64(time.Minute) }))
		image, n := w.up.AddImage("app", "v1", []byte("layer")), w.nodes[0]
		n.pull("v1", image)
		w.up.Remove("app", "v1")
		time.Sleep(time.Hour)
		n.pull("v1", image)
		w.equal("marked", n.get(v1).isStale(), true)

		w.must(w.setProxy(func(p *metav1.Proxy) { p.KeepRemovedTags = false }))
		n.want(404, http.MethodGet, v1)
		w.view(func(v *meta.View) {
			w.equal("a restore is blocked", v.Proxies().BlocksRestore(meta.Value{Life: meta.Life{Repository: "hub/app"}}), true)
		})
	})
}

func errorResponse(status int, code, message string) remotetest.Fault {
	return func(out http.ResponseWriter, _ *http.Request, _ http.Handler) {
		out.Header().Set("Content-Type", "application/json")
		if status == http.StatusForbidden {
			out.Header().Set("Pontoon-Revision", "1")
		}
		out.WriteHeader(status)
		_, _ = fmt.Fprintf(out, `{"errors":[{"code":%q,"message":%q}]}`, code, message)
	}
}

// Harbor responds with 412 for an image that a project's policy bars: see src/server/middleware/vulnerable in
// goharbor/harbor.
func TestUpstreamPolicyDenialIsPassedOn(t *testing.T) {
	for message, status := range map[string]int{"the image has 3 vulnerabilities": 412, "minimum age: this image is new": 403} {
		run(t, func(w *testCluster) {
			n := w.nodes[0]
			n.pull("v1", w.up.AddImage("app", "v1"))
			time.Sleep(fresh)
			undo := w.up.Fail("", "/manifests/", 0, errorResponse(status, "DENIED", message))
			for _, path := range []string{v1, "hub/other/manifests/v1"} {
				if a := n.want(403, http.MethodGet, path); !strings.Contains(string(a.body), message) {
					w.Errorf("%s: the error lacks the upstream's message: %s", path, a.body)
				}
			}
			w.equal("trouble", n.proxy.Trouble("hub/**"), "")
			undo()
			w.up.Fail("", "", 0, errorResponse(500, "UNKNOWN", "the database is down"))
			w.nodes[1].want(503, http.MethodGet, v1)
			a := w.nodes[1].want(503, http.MethodGet, "hub/app/manifests/sha256:"+strings.Repeat("a", 64))
			w.equal("quoted", strings.Contains(string(a.body), "the database is down"), true)
		})
	}
}
