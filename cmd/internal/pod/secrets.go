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
	// maxObjectSize is the maximum number of bytes that are read of a StatefulSet. etcd stores no larger objects.
	maxObjectSize = 2 << 20
)

// Secrets names the Kubernetes Secrets of an installation. A Secret with an empty name is not created.
type Secrets struct {
	// StatefulSet is the name of the StatefulSet that mounts the Secrets.
	StatefulSet string
	// Cluster is the name of the Secret for the cluster secret, and ClusterSecret is its value if it has to be created.
	Cluster, ClusterSecret string
	// Users is the name of the Secret with the htpasswd file and the password of the user admin.
	Users string
}

// InitSecrets creates the missing Secrets in the pod's namespace, and returns the names of those that it created.
func InitSecrets(ctx context.Context, s Secrets, getenv func(string) string) ([]string, error) {
	api, err := openAPI(accountDir, getenv)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, initTimeout)
	defer cancel()
	return s.create(ctx, api)
}

func (s Secrets) create(ctx context.Context, api *apiServer) ([]string, error) {
	created := []string{}
	if s.Cluster != "" {
		// A new cluster secret would disconnect running nodes and change their CA, so a dry run only checks that it exists.
		running, err := api.hasReadyPods(ctx, s.StatefulSet)
		if err != nil {
			return nil, err
		}
		switch missing, err := api.createSecret(ctx, s.Cluster, map[string]string{"haSharedSecret": s.ClusterSecret + "\n"}, running); {
		case err != nil:
			return nil, err
		case missing && running:
			return nil, fmt.Errorf("create the Secret %s: the pods of %s are running with a cluster secret, and a new one would disconnect them: restore the Secret", s.Cluster, s.StatefulSet)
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
	missing, err := api.createSecret(ctx, s.Users, map[string]string{"htpasswd": "admin:" + string(hash) + "\n", "password": password}, false)
	if missing {
		created = append(created, s.Users)
	}
	return created, err
}

// hasReadyPods reports whether the StatefulSet exists and has a ready pod.
func (a *apiServer) hasReadyPods(ctx context.Context, name string) (bool, error) {
	var set struct{ Status struct{ ReadyReplicas int } }
	path := fmt.Sprintf("/apis/apps/v1/namespaces/%s/statefulsets/%s", url.PathEscape(a.namespace), url.PathEscape(name))
	err := a.get(ctx, path, func(body io.Reader) error { return json.NewDecoder(io.LimitReader(body, maxObjectSize)).Decode(&set) })
	if hasStatus(err, http.StatusNotFound) {
		return false, nil
	}
	return set.Status.ReadyReplicas > 0, err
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
