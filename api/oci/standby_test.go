package oci

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A container runtime starts a pull by digest with HEAD, and its login may also have push permission.
func TestAStandbyServesAPushersHeadOfUntaggedContent(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Standby = true })
	body := r.image("a", nil, content("layer", 10))
	r.putManifest("a", sha(body), body)
	blob := r.pushBlob("a", content("unreferenced", 10))
	r.advance(30 * time.Minute)
	r.pushBlob("b", content("advances the cluster time", 10))
	r.ledger.reject = func(*metav1.Command) error {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "a standby site cannot record changes")
	}
	r.want(r.do(http.MethodHead, "/v2/a/manifests/"+sha(body), nil), http.StatusOK)
	r.want(r.do(http.MethodHead, "/v2/a/blobs/"+blob, nil), http.StatusOK)
}
