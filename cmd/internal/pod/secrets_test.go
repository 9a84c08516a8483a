package pod

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// The server responds like the Kubernetes API server, against which chaos/kube/e2e runs the same code.
func TestSecretsAreCreatedOnceAndNeverForRunningNodes(t *testing.T) {
	var mu sync.Mutex
	stored, ready := map[string]map[string]string{}, 0
	mux := http.NewServeMux()
	mux.HandleFunc("GET /apis/apps/v1/namespaces/n/statefulsets/p", func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(w, `{"status": {"readyReplicas": %d}}`, ready)
	})
	mux.HandleFunc("POST /api/v1/namespaces/n/secrets", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var secret struct{ Metadata, StringData map[string]string }
		if err := json.NewDecoder(r.Body).Decode(&secret); err != nil {
			t.Error(err)
		}
		if stored[secret.Metadata["name"]] != nil {
			w.WriteHeader(http.StatusConflict)
			return
		}
		if r.FormValue("dryRun") != "All" {
			stored[secret.Metadata["name"]] = secret.StringData
		}
		w.WriteHeader(http.StatusCreated)
	})
	server := httptest.NewTLSServer(mux)
	defer server.Close()
	api, err := openAPI(accountAt(t, server))
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		ready   int
		secrets Secrets
		want    string
	}{
		{0, Secrets{StatefulSet: "not-applied-yet", Cluster: "c", ClusterSecret: "first"}, "[c] <nil>"},
		{0, Secrets{StatefulSet: "p", Cluster: "c", ClusterSecret: "second"}, "[] <nil>"},
		{3, Secrets{StatefulSet: "p", Cluster: "c", Users: "u"}, "[u] <nil>"},
		{1, Secrets{StatefulSet: "p", Cluster: "deleted", Users: "also-deleted"}, "restore the Secret"},
	} {
		mu.Lock()
		ready = step.ready
		mu.Unlock()
		if got := fmt.Sprint(step.secrets.create(t.Context(), api)); !strings.Contains(got, step.want) {
			t.Errorf("%+v: got %s", step, got)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(slices.Sorted(maps.Keys(stored)), []string{"c", "u"}) || stored["c"]["haSharedSecret"] != "first\n" {
		t.Errorf("got the Secrets %v", stored)
	}
	hash := strings.TrimPrefix(strings.TrimSpace(stored["u"]["htpasswd"]), "admin:")
	if err := bcrypt.CompareHashAndPassword([]byte(hash), []byte(stored["u"]["password"])); err != nil {
		t.Error(err)
	}
}
