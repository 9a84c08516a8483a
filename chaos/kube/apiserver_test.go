package kube

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	autoscaling "k8s.io/api/autoscaling/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// apiName is a name in httptest's certificate. Only the tests' own DNS server resolves it.
const apiName = "example.com"

// apiServer simulates the Kubernetes API for the installed objects. Helm looks up Secrets in it, and pods read the
// StatefulSet's scale. A bearer token is the name of its service account.
type apiServer struct {
	t                    *testing.T
	objects              atomic.Pointer[release]
	port, ca, kubeconfig string
}

func newAPIServer(t *testing.T, addr string) *apiServer {
	a, mux := &apiServer{t: t, kubeconfig: t.TempDir() + "/config"}, http.NewServeMux()
	a.objects.Store(&release{})
	mux.HandleFunc("GET /api/v1", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, meta.APIResourceList{GroupVersion: "v1", APIResources: []meta.APIResource{{Name: "secrets", Kind: "Secret", Namespaced: true}}})
	})
	mux.HandleFunc("GET /api/v1/namespaces/"+namespace+"/secrets/{name}", a.secret)
	mux.HandleFunc("GET /apis/apps/v1/namespaces/"+namespace+"/statefulsets/{name}/scale", a.scale)
	listener, err := net.Listen("tcp", addr+":0")
	must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.StartTLS()
	t.Cleanup(server.Close)
	_, a.port, _ = net.SplitHostPort(listener.Addr().String())
	a.ca = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	write(t, a.kubeconfig, fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: c}}],
  users: [{name: c, user: {token: helm}}], clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}]}`, server.URL), 0o600)
	return a
}

func answer(w http.ResponseWriter, object any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(object)
}

func (a *apiServer) release() release { return *a.objects.Load() }

// apply simulates `helm upgrade --install`.
func (a *apiServer) apply(args ...string) release {
	a.t.Helper()
	r := render(a.t, append([]string{"--dry-run=server", "--kubeconfig", a.kubeconfig, fmt.Sprint("--is-upgrade=", len(a.release()) > 0)}, args...)...)
	a.objects.Store(&r)
	return r
}

func (a *apiServer) secret(w http.ResponseWriter, r *http.Request) {
	for _, s := range all[*core.Secret](a.release()) {
		if s.Name == r.PathValue("name") {
			answer(w, s)
			return
		}
	}
	http.NotFound(w, r)
}

func (a *apiServer) scale(w http.ResponseWriter, r *http.Request) {
	switch set := a.release().set(); {
	case !a.mayGetScale(r):
		w.WriteHeader(http.StatusForbidden)
	case set.Name != r.PathValue("name"):
		http.NotFound(w, r)
	default:
		answer(w, autoscaling.Scale{TypeMeta: meta.TypeMeta{Kind: "Scale"}, Spec: autoscaling.ScaleSpec{Replicas: *set.Spec.Replicas}})
	}
}

func (a *apiServer) mayGetScale(r *http.Request) bool {
	caller := func(s rbac.Subject) bool {
		return s.Kind == rbac.ServiceAccountKind && s.Namespace == namespace && "Bearer "+s.Name == r.Header.Get("Authorization")
	}
	grants := func(rule rbac.PolicyRule) bool {
		return slices.Contains(rule.APIGroups, "apps") && slices.Contains(rule.Resources, "statefulsets/scale") &&
			slices.Contains(rule.Verbs, "get") && slices.Contains(rule.ResourceNames, r.PathValue("name"))
	}
	for _, binding := range all[*rbac.RoleBinding](a.release()) {
		for _, role := range all[*rbac.Role](a.release()) {
			if binding.RoleRef.Name == role.Name && slices.ContainsFunc(binding.Subjects, caller) && slices.ContainsFunc(role.Rules, grants) {
				return true
			}
		}
	}
	return false
}
