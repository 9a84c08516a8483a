package proxy_test

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestScannerDoesNotTriggerFetch(t *testing.T) {
	run(t, func(w *testCluster) {
		image, n := w.up.AddImage("app", "v1"), w.nodes[0]
		n.want(http.StatusNotFound, http.MethodGet, manifestPath(image.Descriptor), "By", policy.MethodScan, "Image", image.Digest.String())
		w.equal("requests to the upstream", len(w.up.Requests()), 0)
	})
}
