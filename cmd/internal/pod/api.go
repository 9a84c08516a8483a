package pod

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// accountDir is where Kubernetes mounts the service account of a pod (kubernetes.io, "Accessing the Kubernetes API from a
// Pod").
const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// apiServer is a client of the Kubernetes API server. Only a few kinds of request are needed, which do not justify the
// size of client-go.
type apiServer struct {
	base, namespace, token string
	// transport uses no proxy and follows no redirects. HTTPS_PROXY is meant for the object store, and the token only for
	// this server.
	transport *http.Transport
}

// openAPI returns a client that uses the service account in a directory. It keeps no connections, so it need not be
// closed.
func openAPI(account string, getenv func(string) string) (*apiServer, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")
	}
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "namespace", "token"} {
		text, err := os.ReadFile(filepath.Join(account, name))
		if err != nil {
			return nil, fmt.Errorf("read the service account: %w", err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if err := pemfile.AddTo(roots, []byte(files["ca.crt"])); err != nil {
		return nil, fmt.Errorf("read the service account: ca.crt %w", err)
	}
	transport := outbound.Transport(nil)
	transport.TLSClientConfig, transport.DisableKeepAlives = &tls.Config{RootCAs: roots}, true
	return &apiServer{
		base: "https://" + net.JoinHostPort(host, port), namespace: files["namespace"], token: files["token"],
		transport: transport,
	}, nil
}

// get sends a GET request and passes the body of a successful response to read.
func (a *apiServer) get(ctx context.Context, path string, read func(io.Reader) error) error {
	return a.send(ctx, http.MethodGet, path, nil, read)
}

// send sends a request with a JSON body, and passes the body of a successful response to read.
func (a *apiServer) send(ctx context.Context, method, path string, body []byte, read func(io.Reader) error) error {
	req, err := http.NewRequestWithContext(ctx, method, a.base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	res, err := a.transport.RoundTrip(req)
	if err == nil {
		defer res.Body.Close()
		err = readResponse(res, read)
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", strings.ToLower(method), req.URL, err)
	}
	return nil
}

func readResponse(res *http.Response, read func(io.Reader) error) error {
	if res.StatusCode == http.StatusOK || res.StatusCode == http.StatusCreated {
		return read(res.Body)
	}
	var status struct{ Message string }
	_ = json.NewDecoder(io.LimitReader(res.Body, maxResponseSize)).Decode(&status) // the message is optional
	return &statusError{res.StatusCode, strings.TrimSpace(res.Status + " " + status.Message)}
}

// statusError is an unsuccessful response of the API server.
type statusError struct {
	code    int
	message string
}

func (e *statusError) Error() string { return "got " + e.message }

func hasStatus(err error, code int) bool {
	status, ok := errors.AsType[*statusError](err)
	return ok && status.code == code
}
