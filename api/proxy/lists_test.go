package proxy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const tagList = "hub/app/tags/list"

// countList returns the length of a list of tags or referrers, and whether it is stale.
func (n *node) countList(path string) string {
	n.w.Helper()
	var list struct{ Tags, Manifests []json.RawMessage }
	a := n.get(path)
	n.w.must(json.Unmarshal(a.body, &list))
	return fmt.Sprint(len(list.Tags)+len(list.Manifests), map[bool]string{true: " stale", false: " current"}[a.isStale()])
}

func (n *node) referrers(subject ocispec.Descriptor) string {
	n.w.Helper()
	return n.countList("hub/app/referrers/" + subject.Digest.String())
}

// serveTagsSlowly makes the upstream list one tag per page and second. A page beyond working fails.
func (w *testCluster) serveTagsSlowly(pages int, working *atomic.Int64) {
	w.up.Fail(http.MethodGet, "/tags/list", 0, func(out http.ResponseWriter, r *http.Request, _ http.Handler) {
		select {
		case <-time.After(time.Second):
		case <-r.Context().Done():
			return
		}
		page, _ := strconv.Atoi(r.URL.Query().Get("page"))
		if page++; int64(page) > working.Load() {
			out.WriteHeader(http.StatusInternalServerError)
			return
		}
		if page < pages {
			out.Header().Set("Link", fmt.Sprintf(`<%s?page=%d>; rel="next"`, r.URL.Path, page))
		}
		out.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(out, `{"tags":["v%d"]}`, page)
	})
}

func TestATagListIsCompleteOrAnError(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.AddImage("app", "v1")
		w.nodes[0].fetchOnly("v1")
		var working atomic.Int64
		working.Store(20)
		w.serveTagsSlowly(40, &working)
		w.nodes[0].want(503, http.MethodGet, tagList)
		working.Store(40)
		w.equal("the first slow list", w.nodes[1].countList(tagList), "40 current")
		w.equal("the next slow list", w.nodes[2].countList(tagList), "40 stale")
		time.Sleep(5 * time.Minute)
		working.Store(2)
		w.equal("a failing list", w.nodes[0].countList(tagList), "40 stale")
	})
}

func TestARequestWaitsForANewerListWhilePagesArrive(t *testing.T) {
	run(t, func(w *testCluster) {
		w.nodes[0].pull("v1", w.up.AddImage("app", "v1"))
		var working atomic.Int64
		working.Store(20)
		w.serveTagsSlowly(20, &working)
		w.equal("tags", w.nodes[0].countList(tagList), "20 current")
	})
}

func TestAMissingPageIsReportedWithTheUpstreamsMessage(t *testing.T) {
	run(t, func(w *testCluster) {
		w.up.Fail(http.MethodGet, "/tags/list", 0, func(out http.ResponseWriter, r *http.Request, _ http.Handler) {
			if r.URL.Query().Has("page") {
				out.WriteHeader(http.StatusNotFound)
				fmt.Fprint(out, `{"errors":[{"code":"UNKNOWN","message":"the cursor has expired"}]}`)
				return
			}
			out.Header().Set("Link", `<?page=2>; rel="next"`)
			fmt.Fprint(out, `{"tags":["v1"]}`)
		})
		if body := w.nodes[0].want(503, http.MethodGet, tagList).body; !bytes.Contains(body, []byte("the cursor has expired")) {
			w.Errorf("got %s", body)
		}
	})
}

func TestTheTagListOfTheFirstPullIsServedOfflineWithNewerTags(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		w.up.AddImage("app", "v2")
		n.pull("v1", image)
		n.pull("v3", w.up.AddImage("app", "v3"))
		w.equal("tags", w.goOffline().countList(tagList), "3 stale")
	})
}

func TestKeptTagsAreListed(t *testing.T) {
	run(t, func(w *testCluster) {
		w.must(w.setProxy(func(p *metav1.Proxy) { p.KeepRemovedTags = true }))
		w.up.AddImage("app", "v2", []byte("other"))
		w.nodes[0].pull("v1", w.up.AddImage("app", "v1"))
		w.up.Remove("app", "v1")
		w.equal("after the tag's removal", w.nodes[0].countList(tagList), "2 current")
		w.up.Fail("", "/tags/list", 0, remotetest.Status(http.StatusNotFound))
		w.equal("after the repository's removal", w.nodes[1].countList(tagList), "1 current")
		w.nodes[1].want(404, http.MethodGet, "hub/other/tags/list")
	})
}

func TestAnUnchangedListCostsNoWriteAndAFreezeDoesNotHideIt(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		n.pull("v1", image)
		n.get(tagList)
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "**", Reason: "audit", Ttl: int64(time.Hour)}}}))
		writes := w.writes.Load()
		w.equal("tags", w.nodes[1].countList(tagList), "1 current")
		w.equal("referrers", w.nodes[1].referrers(image.Descriptor), "0 current")
		w.equal("writes", w.writes.Load(), writes)
	})
}

func TestBackgroundLookupsNeitherHideChangesNorCountAsFailures(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		w.up.Fail("", "/tags/list", 0, remotetest.Status(http.StatusForbidden))
		n.pull("v1", image)
		w.equal("failures", n.proxy.Figures().Failures, 0)
		w.up.AddReferrer("app", image.Descriptor, notation, []byte("signature"))
		w.signWithCosign(image.Descriptor)
		w.equal("referrers", n.referrers(image.Descriptor), "1 current")
		n.get(attachedTag(image.Descriptor, ".sig"))
	})
}

func TestReferrersThatWereNeverListedAreAnErrorOffline(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		w.up.Fail("", "/referrers/", 0, remotetest.Down())
		w.up.AddReferrer("app", image.Descriptor, notation, []byte("first"))
		n.pull("v1", image)
		n.get(manifestPath(w.up.AddReferrer("app", image.Descriptor, notation, []byte("second")).Descriptor))
		w.goOffline().want(503, http.MethodGet, "hub/app/referrers/"+image.Digest.String())
	})
}

func TestASignatureTagThatAppearsIsNoLongerReportedAbsent(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		path := attachedTag(image.Descriptor, ".sig")
		n.pull("v1", image)
		n.want(404, http.MethodGet, path)
		w.signWithCosign(image.Descriptor)
		time.Sleep(fresh)
		n.get(path)
		n.want(202, http.MethodDelete, path)
		w.goOffline().want(503, http.MethodGet, path)
	})
}

func TestReferrersOutlastAnImageThatTheUpstreamDeletes(t *testing.T) {
	run(t, func(w *testCluster) {
		n, image := w.nodes[0], w.up.AddImage("app", "v1")
		withdrawn := w.up.AddReferrer("app", image.Descriptor, notation, []byte("first"))
		kept := w.up.AddReferrer("app", image.Descriptor, notation, []byte("second"))
		n.pull("v1", image)
		w.up.Remove("app", withdrawn.Digest.String())
		w.equal("after a withdrawal", n.referrers(image.Descriptor), "1 current")
		w.up.Remove("app", kept.Digest.String())
		w.up.Remove("app", image.Digest.String())
		w.equal("after the image's deletion", w.nodes[1].referrers(image.Descriptor), "1 current")
		w.up.Fail("", "/app/", 0, remotetest.Status(http.StatusNotFound))
		w.equal("after the repository's deletion", w.nodes[2].referrers(image.Descriptor), "1 current")
	})
}
