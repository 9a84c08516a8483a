package pod

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// storedObject is an object of fakeNamespace. A label or annotation is nil after a patch has removed it.
type storedObject struct {
	Metadata struct {
		Name                string
		CreationTimestamp   time.Time
		Labels, Annotations map[string]*string
	}
	Data, StringData map[string]string
	Status           struct{ ReadyReplicas int }
}

// fakeNamespace serves the namespace n as kubernetes.io describes in "Kubernetes API Concepts". chaos/kube/e2e runs the same
// code against the real API server.
type fakeNamespace struct {
	mu      sync.Mutex
	objects map[string]*storedObject // by RESOURCE/NAME
	// forbidden is the METHOD RESOURCE/NAME of a request that is denied.
	forbidden string
}

// newNamespace returns a namespace with objects of the given ages, and with the ConfigMap job, which is an hour old.
func newNamespace(ages map[string]time.Duration) *fakeNamespace {
	n := &fakeNamespace{objects: map[string]*storedObject{}}
	all := map[string]time.Duration{"configmaps/job": time.Hour}
	maps.Copy(all, ages)
	now := time.Now()
	for key, age := range all {
		n.objects[key] = &storedObject{}
		n.objects[key].Metadata.CreationTimestamp = now.Add(-age)
	}
	return n
}

func (n *fakeNamespace) respond(r *http.Request) (int, *storedObject) {
	_, key, _ := strings.Cut(r.URL.Path, "/namespaces/n/")
	stored := n.objects[key]
	switch {
	case n.forbidden == r.Method+" "+key:
		return http.StatusForbidden, nil
	case r.Method == http.MethodPost:
		return n.create(r, key), nil
	case stored == nil:
		return http.StatusNotFound, nil
	case r.Method == http.MethodGet:
		return http.StatusOK, stored
	case r.Header.Get("Content-Type") != "application/merge-patch+json":
		return http.StatusUnsupportedMediaType, nil
	}
	if err := json.NewDecoder(r.Body).Decode(stored); err != nil {
		return http.StatusBadRequest, nil
	}
	return http.StatusOK, stored
}

func (n *fakeNamespace) create(r *http.Request, resource string) int {
	var created storedObject
	if err := json.NewDecoder(r.Body).Decode(&created); err != nil {
		return http.StatusBadRequest
	}
	key := resource + "/" + created.Metadata.Name
	if n.objects[key] != nil {
		return http.StatusConflict
	}
	if r.FormValue("dryRun") != "All" {
		n.objects[key] = &created
	}
	return http.StatusCreated
}

// expectJob runs the Job for the StatefulSet p and the Secrets c and u. Its result must contain want.
func (n *fakeNamespace) expectJob(t *testing.T, configMap, clusterSecret, want string) {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.mu.Lock()
		defer n.mu.Unlock()
		status, body := n.respond(r)
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(body); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	api, err := openAPI(accountAt(t, server))
	if err != nil {
		t.Fatal(err)
	}
	s := Secrets{StatefulSet: "p", ConfigMap: configMap, Cluster: "c", ClusterSecret: clusterSecret, Users: "u"}
	got := fmt.Sprint(s.initialize(t.Context(), api))
	if !strings.Contains(got, want) {
		t.Fatalf("got %s, want %s", got, want)
	}
}

func TestSecretsAreCreatedOnce(t *testing.T) {
	for name, ages := range map[string]map[string]time.Duration{
		"before the StatefulSet":       nil,
		"after a failed first attempt": {"statefulsets/p": time.Hour, "persistentvolumeclaims/state-p-0": time.Hour},
		"applied in another order":     {"statefulsets/p": time.Hour + 2*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNamespace(ages)
			n.expectJob(t, "job", "first", "[c u] <nil>")
			n.expectJob(t, "job", "second", "[] <nil>")
			if got := n.objects["secrets/c"].StringData["haSharedSecret"]; got != "first\n" {
				t.Errorf("got the cluster secret %q", got)
			}
			users := n.objects["secrets/u"].StringData
			hash := strings.TrimPrefix(strings.TrimSpace(users["htpasswd"]), "admin:")
			if err := bcrypt.CompareHashAndPassword([]byte(hash), []byte(users["password"])); err != nil {
				t.Error(err)
			}
			delete(n.objects, "secrets/u")
			n.expectJob(t, "job", "third", "[u] <nil>")
			delete(n.objects, "secrets/c")
			n.expectJob(t, "job", "fourth", "restore the Secret")
		})
	}
}

func TestAnInstallationWithoutReadyPodsGetsNoNewClusterSecret(t *testing.T) {
	for _, remaining := range []string{"statefulsets/p", "persistentvolumeclaims/state-p-0", "persistentvolumeclaims/state-p-2"} {
		n := newNamespace(map[string]time.Duration{remaining: 2 * time.Hour})
		n.expectJob(t, "job", "new", "restore the Secret")
		n.expectJob(t, "missing", "new", "404")
		n.forbidden = "GET " + remaining
		n.expectJob(t, "job", "new", "403")
		if n.objects["secrets/c"] != nil || n.objects["secrets/u"] != nil {
			t.Errorf("%s: a Secret was created", remaining)
		}
	}
}

func TestExistingSecretsAreProtectedFromPruning(t *testing.T) {
	const lastApplied, applySet = "kubectl.kubernetes.io/last-applied-configuration", "applyset.kubernetes.io/part-of"
	for _, key := range []string{"secrets/c", "secrets/u"} {
		n := newNamespace(map[string]time.Duration{"statefulsets/p": 2 * time.Hour, "secrets/c": 2 * time.Hour, "secrets/u": 2 * time.Hour})
		metadata := &n.objects[key].Metadata
		metadata.Annotations = map[string]*string{lastApplied: new("{}")}
		metadata.Labels = map[string]*string{applySet: new("set")}
		n.expectJob(t, "job", "new", "[] <nil>")
		options := metadata.Annotations["argocd.argoproj.io/sync-options"]
		if options == nil || !strings.Contains(*options, "Prune=false") {
			t.Errorf("Argo CD would prune %s", key)
		}
		if metadata.Annotations[lastApplied] != nil || metadata.Labels[applySet] != nil {
			t.Errorf("kubectl would prune %s", key)
		}
		n.forbidden = "PATCH " + key // The Job must fail, so that Argo CD stops before it prunes.
		n.expectJob(t, "job", "new", "403")
	}
}

// The chart of release be82395c names no ConfigMap, and its Role allows no patches.
func TestWithoutAConfigMapOnlyReadyPodsPreventANewClusterSecret(t *testing.T) {
	n := newNamespace(map[string]time.Duration{"statefulsets/p": 2 * time.Hour})
	n.forbidden = "PATCH secrets/c"
	n.expectJob(t, "", "first", "[c u] <nil>")
	n.objects["statefulsets/p"].Status.ReadyReplicas = 1
	n.expectJob(t, "", "second", "[] <nil>")
	delete(n.objects, "secrets/c")
	n.expectJob(t, "", "third", "restore the Secret")
}
