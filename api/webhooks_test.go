package api

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type pulledRepositories []string

func (*pulledRepositories) WantsPulls() bool { return true }

func (p *pulledRepositories) Pulled(_ string, e *metav1.Event) { *p = append(*p, e.GetRepository()) }

func TestAPullByAnAliasIsAnEventOfTheNewName(t *testing.T) {
	var pulled pulledRepositories
	s := &Server{cfg: Config{Pulls: &pulled}}
	for _, kind := range []string{"manifests", "blobs"} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v2/team/app/"+kind+"/sha256:"+strings.Repeat("a", 64), nil)
		res := &response{inner: httptest.NewRecorder(), state: newRequestState(r), status: http.StatusOK}
		res.Header().Set(meta.HeaderRenamedTo, "shop/app")
		s.notifyPull(r, res)
	}
	if !slices.Equal(pulled, []string{"shop/app", "shop/app"}) {
		t.Errorf("the events are for %q", pulled)
	}
}
