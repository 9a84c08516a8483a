package cli

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestImportOfAPrivateImageSuggestsALogin(t *testing.T) {
	r := newImportRig(t, remotetest.Options{Tokens: true})
	r.fill("app:v1")
	r.source.Fail("", "/manifests/", 0, remotetest.Status(http.StatusUnauthorized))
	got := r.run(false, "registry", r.address, "app:v1")
	if got.err == nil || !strings.Contains(got.text+got.err.Error(), "docker login "+r.address) {
		t.Errorf("got %v, %s", got.err, got.text)
	}
}

func TestImportValidatesItsRequestRate(t *testing.T) {
	r := newImportRig(t, remotetest.Options{})
	r.fill("app:v1")
	if got := r.importRegistry("--requests=0.01"); got.err == nil || !strings.Contains(got.err.Error(), "--requests") {
		t.Errorf("got %v", got.err)
	}
	r.wantResult(r.importRegistry("--requests=1000"), 0, "")
}
