package proxy_test

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAStandbyEnforcesTheRulesOfACacheWithoutFetching(t *testing.T) {
	run(t, func(w *testCluster) {
		handler, err := oci.New(oci.Config{Ledger: w.solo, Store: w.store, StoreName: "main", Access: headerAccess{}, Standby: true})
		w.must(err)
		standby := &node{w: w, id: "standby", client: &http.Client{Transport: remotetest.Transport(handler)}}
		cached := w.up.AddImage("app", "v1", []byte("cached"))
		w.nodes[0].pull("v1", cached)
		w.must(w.setProxy(func(p *metav1.Proxy) { p.MinAge, p.Namespaces = int64(minAge), []string{"docker.io"} }))
		young, uncached := w.up.AddImage("app", "v2", []byte("young")), w.up.AddImage("app", "v3", []byte("uncached"))
		w.denies("hub/app/manifests/v2")
		w.must(w.nodes[0].proxy.FetchLayers(w.Context(), "hub/app", meta.Digest(digestOf(w, young).Bytes()))) // as a scan does

		standby.pull("v1", cached)
		standby.get("app/manifests/v1?ns=docker.io")
		standby.get("hub/app/tags/list")
		standby.get("hub/app/referrers/" + cached.Digest.String())
		standby.want(http.StatusNotFound, http.MethodGet, "hub/app/manifests/v3")
		standby.want(http.StatusNotFound, http.MethodGet, blobPath("hub/app", uncached.Layers[0]))
		standby.want(http.StatusForbidden, http.MethodGet, manifestPath(young.Descriptor))
		standby.want(http.StatusForbidden, http.MethodGet, blobPath("hub/app", young.Layers[0]))

		w.must(w.setProxy(func(p *metav1.Proxy) { p.Allow = []string{"other"} }))
		standby.want(http.StatusForbidden, http.MethodGet, v1)
		standby.want(http.StatusForbidden, http.MethodGet, blobPath("hub/app", cached.Layers[0]))
	})
}
