package proxy_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// asPontoon adds the header by which an upstream is recognized as Pontoon.
func asPontoon(w http.ResponseWriter, r *http.Request, next http.Handler) {
	w.Header().Set("Pontoon-Revision", "1")
	next.ServeHTTP(w, r)
}

func TestPullsByDigestAreReportedOnlyToAPontoon(t *testing.T) {
	for _, pontoon := range []bool{true, false} {
		run(t, func(w *testCluster) {
			each := 0
			if pontoon {
				each = 1
				w.up.Fail(http.MethodGet, "/manifests/", 1, asPontoon)
			}
			image, n := w.up.AddImage("app", "", []byte("layer")), w.nodes[0]
			path := manifestPath(image.Descriptor)
			n.get(path)
			synctest.Wait()
			w.equal("HEADs after the fetch", w.up.Count(http.MethodHead, "/manifests/sha256:"), 0)
			before, fetches := len(w.up.Requests()), w.up.Count(http.MethodGet, image.Digest.String())
			pull := func(item string, reports int, header ...string) {
				w.Helper()
				n.get(path, header...)
				synctest.Wait()
				w.equal("HEADs after "+item, w.up.Count(http.MethodHead, image.Digest.String()), reports)
				policyChecks := each * (w.up.Count(http.MethodGet, image.Digest.String()) - fetches)
				w.equal("other requests after "+item, len(w.up.Requests())-before-policyChecks, reports)
			}
			pull("a mirror's pull", 0, "Pontoon-Job", "mirror")
			pull("a cached pull", each)
			time.Sleep(4 * time.Minute)
			pull("a pull within the interval", each)
			time.Sleep(time.Minute)
			pull("a pull after the interval", 2*each)
		})
	}
}

func TestReportsRunOneAtATimeAndDoNotDelayPulls(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.Fail(http.MethodGet, "/manifests/", 1, asPontoon)
		w.up.Fail(http.MethodHead, "/manifests/sha256:", 2, remotetest.Hang())
		n, started := w.nodes[0], time.Now()
		for _, layer := range []string{"a", "b"} {
			path := manifestPath(w.up.AddImage("app", "", []byte(layer)).Descriptor)
			n.get(path)
			n.get(path)
		}
		synctest.Wait()
		w.equal("time of the pulls", time.Since(started), time.Duration(0))
		w.equal("HEADs while the first hangs", w.up.Count(http.MethodHead, "/manifests/sha256:"), 1)
		time.Sleep(time.Minute)
		w.equal("HEADs after the timeout", w.up.Count(http.MethodHead, "/manifests/sha256:"), 2)
		w.equal("the upstream's trouble", n.proxy.Trouble("hub/**"), "")
	})
}
