package pod

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

const (
	// accountDir is where a pod has its service account (kubernetes.io, "Accessing the Kubernetes API from a Pod").
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// answerBound is many times the bytes of a Scale.
	answerBound = 1 << 16
)

// statefulSet is the one that this pod belongs to. Only the API server knows its replicas in time: a number in the pod's
// template would roll all pods when it changes, and one in a ConfigMap comes late and misses `kubectl scale`. It is one GET,
// which is not worth the size of client-go.
type statefulSet struct {
	name, account string
	getenv        func(string) string
}

// replicas asks how many pods there should be.
func (s statefulSet) replicas(ctx context.Context) (int, error) {
	host, port := s.getenv("KUBERNETES_SERVICE_HOST"), s.getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return 0, errors.New("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: this is no pod")
	}
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "namespace", "token"} {
		text, err := os.ReadFile(filepath.Join(s.account, name))
		if err != nil {
			return 0, fmt.Errorf("read the service account: %w", err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return 0, errors.New("read the service account: ca.crt holds no certificate")
	}
	at := fmt.Sprintf("https://%s/apis/apps/v1/namespaces/%s/statefulsets/%s/scale",
		net.JoinHostPort(host, port), url.PathEscape(files["namespace"]), url.PathEscape(s.name))
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Authorization", "Bearer "+files["token"])
	req.Header.Set("Accept", "application/json")
	// No proxy and no redirects: HTTPS_PROXY is for the store, and the token is for this server alone.
	res, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, fmt.Errorf("get %s: %w", at, err)
	}
	defer res.Body.Close()
	var scale struct {
		Kind, Message string
		Spec          struct{ Replicas int } // 0 is left out
	}
	err = json.NewDecoder(io.LimitReader(res.Body, answerBound)).Decode(&scale)
	if err != nil || res.StatusCode != http.StatusOK || scale.Kind != "Scale" || scale.Spec.Replicas < 0 {
		return 0, fmt.Errorf("get %s: got %s, expected a Scale", at, strings.TrimSpace(res.Status+" "+scale.Message))
	}
	return scale.Spec.Replicas, nil
}
