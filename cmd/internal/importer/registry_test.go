package importer

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remote"
)

func TestImportUsesTheAgentWhosePullsTheSourceIgnores(t *testing.T) {
	for service, want := range map[string]string{"harbor-registry": "harbor-registry-client", "other": Agent} {
		var agent atomic.Value
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/token":
				io.WriteString(w, `{"token":"t"}`)
			case r.Header.Get("Authorization") == "":
				w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token",service="`+service+`"`)
				w.WriteHeader(http.StatusUnauthorized)
			default:
				agent.Store(r.UserAgent())
				w.WriteHeader(http.StatusNotFound)
			}
		}))
		t.Cleanup(source.Close)
		r, err := newRegistry(remote.Config{URL: source.URL}, &http.Transport{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(r.close)
		_, err = r.Resolve(t.Context(), "team/app", "v1")
		if got := agent.Load(); got != want {
			t.Errorf("%s: got %v (%v), want %s", service, got, err, want)
		}
	}
}
