package proxy_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// TestRangesDoNotWaitForTheRestOfTheDownload runs its requests while the download is stalled. After 30 seconds the download
// would be resumed with a second request.
func TestRangesDoNotWaitForTheRestOfTheDownload(t *testing.T) {
	for _, transit := range []int64{1 << 30, 0} {
		run(t, func(w *testCluster) {
			d, content, release := w.addStallingLayer()
			path := blobPath("hub/app", d)
			last := w.nodes[0].begin(http.MethodGet, path, nil, "Range", "bytes=-10")                  //nolint:bodyclose // finish does
			parts := w.nodes[1].begin(http.MethodGet, path, nil, "Range", "bytes=1000000-1000009,-10") //nolint:bodyclose // finish does
			if transit > 0 {
				w.equal("the first bytes", w.nodes[2].want(206, http.MethodGet, path, "Range", "bytes=0-9").body, content[:10])
			}
			w.equal("requests before the release", w.up.Count(http.MethodGet, "/blobs/"), 1)
			release()
			w.equal("the last bytes", finish(last, nil).body, content[len(content)-10:])
			w.equal("several ranges", bytes.Contains(finish(parts, nil).body, content[1000000:1000010]), true)
		}, func(w *testCluster) { w.transit = transit })
	}
}

func TestTheEndOfASlowCorruptLayerIsNeverServed(t *testing.T) {
	run(t, func(w *testCluster) {
		d, late := w.up.AddBlob("app", randomLayer(1)), make(chan struct{})
		time.AfterFunc(20*time.Second, func() { close(late) })
		w.up.Fail(http.MethodGet, "/blobs/", 0, func(out http.ResponseWriter, r *http.Request, next http.Handler) {
			remotetest.Stall(late)(out, r, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) { remotetest.Lie()(out, r, next) }))
		})
		w.equal("cut", w.nodes[0].do(http.MethodGet, blobPath("hub/app", d), "Range", "bytes=100-").truncated, true)
	})
}

func TestLayersOfAnUpstreamWithoutHeadOrLength(t *testing.T) {
	for _, head := range []bool{true, false} {
		run(t, func(w *testCluster) {
			if !head {
				w.up.Fail(http.MethodHead, "/blobs/", 0, remotetest.Status(http.StatusMethodNotAllowed))
			}
			w.up.Fail("", "/blobs/", 0, func(out http.ResponseWriter, r *http.Request, next http.Handler) {
				r.Header.Del("Range")
				whole := httptest.NewRecorder()
				next.ServeHTTP(whole, r)
				out.Header().Set("Content-Type", "application/octet-stream")
				w.must(http.NewResponseController(out).Flush())
				_, _ = out.Write(whole.Body.Bytes()) // the client may have disconnected
			})
			image, unnamed := w.up.AddImage("app", "v1", randomLayer(1)), w.up.AddBlob("app", randomLayer(2))
			w.nodes[0].pull("v1", image)
			w.equal("bytes fetched", w.nodes[0].proxy.Figures().Blobs.Fetched, image.Config.Size+image.Layers[0].Size)
			w.equal("length", w.nodes[1].want(200, http.MethodHead, blobPath("hub/app", unnamed)).Header.Get("Content-Length"), fmt.Sprint(unnamed.Size))
			w.nodes[1].layer("hub/app", unnamed)
			w.wantStored("hub/app", unnamed)
		})
	}
}

// TestABlobResponseHasALocation covers Ollama, which sends its range requests to the Location of a 200 or 307 response (see
// blobDownload.run in server/download.go of github.com/ollama/ollama).
func TestABlobResponseHasALocation(t *testing.T) {
	run(t, func(w *testCluster) {
		path := blobPath("hub/app", w.up.AddBlob("app", []byte("weights")))
		for _, state := range []string{"uncached", "cached"} {
			w.equal(state, w.nodes[0].get(path).Header.Get("Location"), "/v2/"+path)
			time.Sleep(time.Second)
		}
	})
}
