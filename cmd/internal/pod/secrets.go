package pod

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/crypto/bcrypt"
)

const (
	// initTimeout limits InitSecrets. The Job that runs it retries.
	initTimeout = time.Minute
	// protectionPatch keeps Argo CD, Flux and both modes of `kubectl apply --prune` from deleting a Secret that they have
	// applied and that the chart no longer renders.
	protectionPatch = `{"metadata": {
		"annotations": {
			"argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
			"argocd.argoproj.io/compare-options": "IgnoreExtraneous",
			"kustomize.toolkit.fluxcd.io/prune": "disabled",
			"kubectl.kubernetes.io/last-applied-configuration": null
		},
		"labels": {"applyset.kubernetes.io/part-of": null}
	}}`
)

// Secrets names the Kubernetes Secrets of an installation. A Secret with an empty name is not created.
type Secrets struct {
	// StatefulSet is the name of the StatefulSet that mounts the Secrets.
	StatefulSet string
	// Cluster is the name of the Secret for the cluster secret, and ClusterSecret is its value if it has to be created.
	Cluster, ClusterSecret string
	// Users is the name of the Secret with the htpasswd file and the password of the user admin.
	Users string
	// ConfigMap is the name of the ConfigMap that is applied with the Job. If it is empty, the Job needs fewer permissions:
	// it protects no Secrets, and recognizes an existing installation only by its ready pods.
	ConfigMap string
}

// InitSecrets protects the existing Secrets in the pod's namespace from pruning, and creates the missing Secrets. It returns
// the names of the created Secrets.
func InitSecrets(ctx context.Context, s Secrets, getenv func(string) string) ([]string, error) {
	api, err := openAPI(accountDir, getenv)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, initTimeout)
	defer cancel()
	return s.initialize(ctx, api)
}

func (s Secrets) initialize(ctx context.Context, api *apiServer) ([]string, error) {
	if s.ConfigMap == "" {
		return s.create(ctx, api)
	}
	for _, name := range []string{s.Cluster, s.Users} {
		if name == "" {
			continue
		}
		err := api.patch(ctx, api.corePath("secrets", name), protectionPatch)
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return nil, fmt.Errorf("protect the Secret %s from pruning: %w", name, err)
		}
	}
	created, err := s.create(ctx, api)
	if err != nil {
		return nil, err
	}
	return created, api.patch(ctx, api.corePath("configmaps", s.ConfigMap), initializedPatch)
}

func (s Secrets) create(ctx context.Context, api *apiServer) ([]string, error) {
	created := []string{}
	if s.Cluster != "" {
		evidence, err := s.findInstallation(ctx, api)
		if err != nil {
			return nil, err
		}
		installed := evidence != ""
		// For an existing installation, a dry run only checks that the Secret exists.
		missing, err := api.createSecret(ctx, s.Cluster, map[string]string{"haSharedSecret": s.ClusterSecret + "\n"}, installed)
		switch {
		case err != nil:
			return nil, err
		case missing && installed:
			return nil, fmt.Errorf("create the Secret %s: %s, and a new cluster secret would disconnect its nodes and change their CA: "+
				`restore the Secret, or see "If the cluster secret is missing" in docs/admin/kubernetes.md`, s.Cluster, evidence)
		case missing:
			created = append(created, s.Cluster)
		}
	}
	if s.Users == "" {
		return created, nil
	}
	password := rand.Text()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return nil, fmt.Errorf("hash the password: %w", err)
	}
	missing, err := api.createSecret(ctx, s.Users, map[string]string{
		"htpasswd": "admin:" + string(hash) + "\n",
		"password": password,
	}, false)
	if missing {
		created = append(created, s.Users)
	}
	return created, err
}

// createSecret creates a Secret unless it exists, and reports whether it was missing. It needs no permission to read
// Secrets. The Secret has no labels or owner, so that deployment tools do not prune it.
func (a *apiServer) createSecret(ctx context.Context, name string, data map[string]string, dryRun bool) (missing bool, err error) {
	body, err := json.Marshal(struct {
		APIVersion string            `json:"apiVersion"`
		Kind       string            `json:"kind"`
		Metadata   map[string]string `json:"metadata"`
		StringData map[string]string `json:"stringData"`
	}{"v1", "Secret", map[string]string{"name": name}, data})
	if err != nil {
		return false, err
	}
	path := fmt.Sprintf("/api/v1/namespaces/%s/secrets", url.PathEscape(a.namespace))
	if dryRun {
		path += "?dryRun=All"
	}
	err = a.send(ctx, http.MethodPost, path, body, func(io.Reader) error { return nil })
	if hasStatus(err, http.StatusConflict) {
		return false, nil
	}
	return err == nil, err
}
