package proxy_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// addStallingLayer adds an upstream layer whose first GET stalls halfway until release is called.
func (w *testCluster) addStallingLayer() (d ocispec.Descriptor, content []byte, release func()) {
	content, released := randomLayer(1), make(chan struct{})
	w.up.Fail(http.MethodGet, "/blobs/", 1, remotetest.Stall(released))
	return w.up.AddBlob("app", content), content, func() { close(released) }
}

// startPull starts a pull and reads a quarter of the layer. end reads the rest.
func (n *node) startPull(repository string, d ocispec.Descriptor) (end func() response) {
	res, first := n.begin(http.MethodGet, blobPath(repository, d), nil), make([]byte, d.Size/4) //nolint:bodyclose // finish does
	_, err := io.ReadFull(res.Body, first)
	n.w.must(err)
	return func() response { return finish(res, first) }
}

// wantStored checks that a layer is served while the upstream is down.
func (w *testCluster) wantStored(repository string, d ocispec.Descriptor) {
	w.Helper()
	time.Sleep(time.Minute)
	defer w.up.Fail("", "", 0, remotetest.Down())()
	w.nodes[2].layer(repository, d)
}

//test:race
func TestAllNodesStreamFromOneDownload(t *testing.T) {
	run(t, func(w *testCluster) {
		d, content, release := w.addStallingLayer()
		w.up.AddBlob("other", content)
		ends := []func() response{w.nodes[0].startPull("hub/app", d), w.nodes[0].startPull("hub/other", d), w.nodes[1].startPull("hub/app", d), w.nodes[2].startPull("hub/other", d)}
		time.Sleep(20 * time.Second) // longer than the lock's TTL and the readers' timeout for other cache fills
		release()
		for i, end := range ends {
			w.equal(fmt.Sprint("whole for client ", i), bytes.Equal(end().body, content), true)
		}
		w.wantStored("hub/app", d)
		w.wantStored("hub/other", d)
		w.equal("downloads", w.up.Count(http.MethodGet, "/blobs/"), 1)
	})
}

//test:race
//test:no-replay
func TestConcurrentPullsShareOneDownload(t *testing.T) {
	for _, transit := range []int64{1 << 30, 1 << 10, 0} {
		run(t, func(w *testCluster) {
			w.up.Fail(http.MethodGet, "/blobs/", 0, remotetest.Slow(10*time.Second))
			for _, content := range [][]byte{randomLayer(1), {}} {
				d := w.up.AddBlob("app", content)
				w.concurrently(10, func(n *node) { n.layer("hub/app", d) })
				w.wantStored("hub/app", d)
				w.equal("downloads", w.up.Count(http.MethodGet, d.Digest.String()), min(len(content), 1))
			}
		}, func(w *testCluster) { w.transit = transit })
	}
}

//test:race
func TestDownloadSurvivesClientDisconnect(t *testing.T) {
	run(t, func(w *testCluster) {
		d, _, release := w.addStallingLayer()
		w.nodes[0].begin(http.MethodGet, blobPath("hub/app", d), nil).Body.Close()
		synctest.Wait()
		release()
		w.wantStored("hub/app", d)
	})
}

func TestAHeadFetchesNothing(t *testing.T) {
	run(t, func(w *testCluster) {
		d := w.up.AddBlob("app", randomLayer(1))
		w.equal("length", w.nodes[0].want(200, http.MethodHead, blobPath("hub/app", d)).Header.Get("Content-Length"), d.Size)
		time.Sleep(time.Minute)
		w.equal("downloads", w.up.Count(http.MethodGet, "/blobs/"), 0)
	})
}

// recordRanges records the Range header of each layer GET that no earlier fault handles.
func (w *testCluster) recordRanges() *[]string {
	all := new([]string)
	w.up.Fail(http.MethodGet, "/blobs/", 0, func(out http.ResponseWriter, r *http.Request, next http.Handler) {
		*all = append(*all, r.Header.Get("Range"))
		next.ServeHTTP(out, r)
	})
	return all
}

//test:race
func TestAnotherNodeResumesDownloadAfterCrash(t *testing.T) {
	run(t, func(w *testCluster) {
		d, content, _ := w.addStallingLayer()
		ranges := w.recordRanges()
		first, second := w.nodes[0].startPull("hub/app", d), w.nodes[1].startPull("hub/app", d)
		time.Sleep(time.Second)
		started := time.Now()
		w.nodes[0].kill()
		w.equal("cut on the dead node", first().truncated, true)
		w.equal("whole on the other", bytes.Equal(second().body, content), true)
		if took := time.Since(started); took > 7*time.Second {
			w.Errorf("the dead node has held it up for %v", took)
		}
		w.wantStored("hub/app", d)
		w.equal("further requests", *ranges, "[bytes=524288-]")
	})
}

func TestInterruptedDownloadIsResumed(t *testing.T) {
	run(t, func(w *testCluster) {
		d := w.up.AddBlob("app", randomLayer(1))
		w.up.Fail(http.MethodGet, "/blobs/", 1, remotetest.Half())
		w.up.Fail(http.MethodGet, "/blobs/", 3, remotetest.Down())
		ranges := w.recordRanges()
		w.nodes[0].layer("hub/app", d)
		w.wantStored("hub/app", d)
		w.equal("the last request", *ranges, fmt.Sprintf("[bytes=%d-]", d.Size/2))
	})
}

//test:race
func TestLongOutageAbortsPullsCleanly(t *testing.T) {
	run(t, func(w *testCluster) {
		d, _, _ := w.addStallingLayer()
		ends := []func() response{w.nodes[0].startPull("hub/app", d), w.nodes[1].startPull("hub/app", d)}
		restore := w.up.Fail("", "", 0, remotetest.Down())
		for _, end := range ends {
			w.equal("cut", end().truncated, true)
		}
		restore()
		time.Sleep(2 * time.Second)
		w.concurrently(1, func(n *node) { n.layer("hub/app", d) })
	})
}

// TestCorruptDownloadIsNeverServedCompletely verifies that no node completes a full or range response with bytes that do
// not match the digest, even after a resumed download (PROXY-3).
//
//test:no-replay
func TestCorruptDownloadIsNeverServedCompletely(t *testing.T) {
	for _, transit := range []int64{1 << 30, 0} {
		for _, resumed := range []bool{false, true} {
			run(t, func(w *testCluster) {
				d := w.up.AddBlob("app", randomLayer(1))
				restore := w.up.Fail(http.MethodGet, "/blobs/", 0, func(out http.ResponseWriter, r *http.Request, next http.Handler) {
					lie := http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) { remotetest.Lie()(out, r, next) })
					if resumed && r.Header.Get("Range") == "" {
						remotetest.Half()(out, r, next)
					}
					late := make(chan struct{})
					time.AfterFunc(time.Second, func() { close(late) })
					remotetest.Stall(late)(out, r, lie)
				})
				for _, part := range []string{"", "bytes=0-9", "bytes=100-800000", "bytes=100-", "bytes=0-9,700000-800000"} {
					if resumed && part != "" && part != "bytes=100-" { // the download outlasts the wait of a range without the last byte
						continue
					}
					w.concurrently(1, func(n *node) {
						if a := n.do(http.MethodGet, blobPath("hub/app", d), "Range", part); !a.truncated && a.StatusCode != 503 {
							w.Errorf("transit %d, resumed %v, %q on %s: %d", transit, resumed, part, n.id, a.StatusCode)
						}
					})
					time.Sleep(time.Minute)
				}
				restore()
				w.nodes[0].layer("hub/app", d)
			}, func(w *testCluster) { w.transit = transit })
		}
	}
}

func TestRangesOfUncachedLayer(t *testing.T) {
	run(t, func(w *testCluster) {
		for i, span := range [][2]int{{0, 0}, {5, 300_000}, {900_000, 1<<20 + 76}} {
			content := randomLayer(byte(i))
			d := w.up.AddBlob("app", content)
			w.concurrently(1, func(n *node) {
				a := n.want(206, http.MethodGet, blobPath("hub/app", d), "Range", fmt.Sprintf("bytes=%d-%d", span[0], span[1]))
				w.equal(fmt.Sprint(span), bytes.Equal(a.body, content[span[0]:span[1]+1]), true)
			})
		}
		w.equal("downloads", w.up.Count(http.MethodGet, "/blobs/"), 3)
	})
}

// TestKnowingDigestDoesNotGrantAccess verifies that knowing a digest does not give access to another repository's cached
// content, even if the upstream claims to have it (PROXY-5).
func TestKnowingDigestDoesNotGrantAccess(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.Repositories = "team/**" }))
		image, n := w.up.AddImage("app", "v1", randomLayer(1)), w.nodes[0]
		n.pull("v1", image)
		w.up.AddManifest("other", "v1", image.MediaType, image.Body)
		for _, repository := range []string{"hub/other", "team/other"} {
			n.get(repository + "/manifests/v1")
			n.want(404, http.MethodGet, blobPath(repository, image.Layers[0]))
		}
		n.want(404, http.MethodGet, "hub/third/manifests/"+image.Digest.String())

		time.Sleep(time.Minute)
		w.up.AddBlob("other", randomLayer(1))
		w.up.Fail(http.MethodGet, "/blobs/", 0, remotetest.Status(500))
		n.want(503, http.MethodGet, blobPath("team/other", image.Layers[0]))
		n.layer("hub/other", image.Layers[0])
	})
}

func TestUnstorableLayerIsServedFromOneDownload(t *testing.T) {
	for name, breakStorage := range map[string]func(*testCluster){
		"a full store": func(w *testCluster) { w.store.Set(blobstest.Fault{Action: "write", Before: blobs.ErrNoRoom}) },
		"a dead store": func(w *testCluster) { w.store.Set(blobstest.Fault{Action: "writer", Before: blobs.ErrUnavailable}) },
		"a quota": func(w *testCluster) {
			w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "hub", Quota: &metav1.Quota{Bytes: 1000, Tags: 1}}}}))
			w.up.AddImage("app", "v0")
			w.nodes[0].get("hub/app/manifests/v0")
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *testCluster) {
				breakStorage(w)
				image := w.up.AddImage("app", "v1", randomLayer(1))
				w.concurrently(3, func(n *node) { n.get(v1); n.layer("hub/app", image.Layers[0]) })
				w.equal("downloads", w.up.Count(http.MethodGet, image.Layers[0].Digest.String()), 1)
				time.Sleep(time.Minute)
				var unkept uint64
				for _, n := range w.nodes {
					unkept += n.proxy.Figures().Unkept
				}
				w.equal("counted", unkept > 0, true)
			})
		})
	}
}

func TestALeaderThatDiesAtTheCommitCostsNoSecondDownload(t *testing.T) {
	run(t, func(w *testCluster) {
		var commits atomic.Int64
		refuse := func(c *metav1.Command) error {
			if c.GetCommitUpload() != nil && commits.Add(1) == 1 {
				return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader is gone")
			}
			return nil
		}
		w.reject.Store(&refuse)
		d := w.up.AddBlob("app", randomLayer(1))
		w.nodes[0].layer("hub/app", d)
		w.wantStored("hub/app", d)
		w.equal("downloads", w.up.Count(http.MethodGet, "/blobs/"), 1)
	})
}

func TestALayerThatTheStoreHasLostIsFetchedAgain(t *testing.T) {
	run(t, func(w *testCluster) {
		d := w.up.AddBlob("app", randomLayer(1))
		w.nodes[0].layer("hub/app", d)
		synctest.Wait()
		for object := range w.store.List(w.Context(), "", "") {
			w.must(w.store.Delete(w.Context(), object.Key))
		}
		w.nodes[0].want(503, http.MethodGet, blobPath("hub/app", d))
		w.nodes[0].layer("hub/app", d)
		w.wantStored("hub/app", d)
	})
}

func TestAnUnreadableLayerIsFetchedAgain(t *testing.T) {
	run(t, func(w *testCluster) {
		d := w.up.AddBlob("app", randomLayer(1))
		w.nodes[0].layer("hub/app", d)
		synctest.Wait()
		w.store.Set(blobstest.Fault{Action: "open", Before: errors.New("the encryption key does not exist")})
		w.nodes[0].do(http.MethodGet, blobPath("hub/app", d))
		w.store.Set()
		for range 2 {
			w.nodes[1].layer("hub/app", d)
			synctest.Wait()
		}
		w.equal("stored again", w.store.Calls("finish"), 1)
	})
}
