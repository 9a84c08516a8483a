package pod

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestNodeLabelsComeFromTheNamedNode(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/nodes/worker" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"kind":"Node","metadata":{"labels":{"topology.kubernetes.io/zone":"a"}}}`)
	}))
	defer api.Close()
	dir, getenv := accountAt(t, api)
	if labels, err := nodeLabels(t.Context(), dir, getenv, "worker"); err != nil || labels[ZoneLabel] != "a" {
		t.Errorf("got %v, %v", labels, err)
	}
	if _, err := nodeLabels(t.Context(), dir, getenv, "other"); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("got %v for an unknown node", err)
	}
}
