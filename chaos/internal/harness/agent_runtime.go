package harness

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"
)

// AgentHeader is the request header that asks the registry for redirects to an agent.
const AgentHeader = "Pontoon-Agent"

// maxStalledResumes is how often containerd resumes a blob without receiving a byte.
const maxStalledResumes = 3

// Runtime pulls one image as containerd does with the hosts.toml of an agent, but stores nothing:
//
//   - It requests a token after the first 401, and does not send the token to the target of a redirect.
//   - It sends each request with the agent's header, and once more without the header if that fails.
//   - It resumes a blob with a Range request after an unexpected EOF. Any other read error fails the pull.
//   - It verifies each digest.
type Runtime struct {
	Registry string // URL of the registry
	Account  Account
	Agent    string      // value of AgentHeader; empty: the host has no agent
	TLS      *tls.Config // nil: the default
	Dial     DialFunc    // nil: from the test process

	// Received counts the bytes of layers. It may be read during the pull.
	Received atomic.Int64
	// FirstByte is when the first byte of a layer arrived.
	FirstByte time.Time
	// Fallbacks counts the requests that were repeated without the header, and Resumes the Range requests.
	Fallbacks, Resumes int

	client      *http.Client
	repo, token string
}

// Pull downloads the manifest of a tag, its configuration and its layers.
func (r *Runtime) Pull(ctx context.Context, repo, tag string) error {
	r.repo, r.client = repo, &http.Client{
		Transport: &http.Transport{DialContext: r.Dial, TLSClientConfig: r.TLS, DisableCompression: true, ResponseHeaderTimeout: 30 * time.Second},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if next.Header.Del("Authorization"); len(via) > 1 {
				return errors.New("got a second redirect")
			}
			return nil
		},
	}
	defer r.client.CloseIdleConnections()
	res, err := r.request(ctx, http.MethodHead, "manifests/"+tag, 0)
	if err != nil {
		return err
	}
	res.Body.Close()
	digest := res.Header.Get("Docker-Content-Digest")
	var body []byte
	if err := r.fetch(ctx, "manifests/", digest, func(p []byte) { body = append(body, p...) }); err != nil {
		return err
	}
	var m Manifest
	if err := json.Unmarshal(body, &m); err != nil || m.Config == nil {
		return fmt.Errorf("the manifest %s is not an image: %.300s", digest, body)
	}
	err = r.fetch(ctx, "blobs/", m.Config.Digest, func([]byte) {})
	for _, layer := range m.Layers {
		if err == nil {
			err = r.fetch(ctx, "blobs/", layer.Digest, r.count)
		}
	}
	return err
}

func (r *Runtime) count(p []byte) {
	if r.Received.Add(int64(len(p))); r.FirstByte.IsZero() {
		r.FirstByte = time.Now()
	}
}

// fetch passes the bytes of a manifest or blob to consume, and verifies them.
func (r *Runtime) fetch(ctx context.Context, kind, digest string, consume func([]byte)) error {
	hash := sha256.New()
	for offset, stalled := int64(0), 0; ; r.Resumes++ {
		res, err := r.request(ctx, http.MethodGet, kind+digest, offset)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.MultiWriter(hash, consumer(consume)), res.Body)
		res.Body.Close()
		if offset, stalled = offset+n, stalled+1; n > 0 {
			stalled = 0
		}
		if err == nil {
			break
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) || stalled > maxStalledResumes {
			return fmt.Errorf("read %s from %s at byte %d: %w", digest, res.Request.URL.Host, offset, err)
		}
	}
	if got := fmt.Sprintf("sha256:%x", hash.Sum(nil)); got != digest {
		return fmt.Errorf("got %s instead of %s", got, digest)
	}
	return nil
}

type consumer func([]byte)

func (c consumer) Write(p []byte) (int, error) { c(p); return len(p), nil }

// request returns a successful response, through the agent if possible.
func (r *Runtime) request(ctx context.Context, method, path string, offset int64) (*http.Response, error) {
	header, want := http.Header{"Accept": {MediaManifest, "*/*"}}, http.StatusOK
	if offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		want = http.StatusPartialContent
	}
	if r.Agent != "" {
		header.Set(AgentHeader, r.Agent)
		if res, err := r.send(ctx, want, method, path, header); err == nil {
			return res, nil
		}
		r.Fallbacks++
		header.Del(AgentHeader)
	}
	return r.send(ctx, want, method, path, header)
}

// send sends a request, and repeats it with a new token after a 401.
func (r *Runtime) send(ctx context.Context, want int, method, path string, header http.Header) (*http.Response, error) {
	for loggedIn := false; ; loggedIn = true {
		req, err := http.NewRequestWithContext(ctx, method, r.Registry+"/v2/"+r.repo+"/"+path, nil)
		if err != nil {
			return nil, err
		}
		if req.Header = header.Clone(); r.token != "" {
			req.Header.Set("Authorization", "Bearer "+r.token)
		}
		res, err := r.client.Do(req)
		if err != nil || res.StatusCode == want {
			return res, err
		}
		body, _ := io.ReadAll(io.LimitReader(res.Body, 4<<10)) // only for the message
		res.Body.Close()
		if res.StatusCode != http.StatusUnauthorized || loggedIn {
			return nil, &StatusError{method + " " + path, Response{res.StatusCode, res.Header, body}}
		}
		if err := r.login(ctx); err != nil {
			return nil, err
		}
	}
}

func (r *Runtime) login(ctx context.Context) error {
	query := url.Values{"service": {"pontoon"}, "scope": {"repository:" + r.repo + ":pull"}}
	client := (&Client{BaseURL: r.Registry, HTTP: r.client}).WithAuth(r.Account.BasicAuth())
	res, err := client.Expect(ctx, http.StatusOK, http.MethodGet, TokenPath+"?"+query.Encode(), nil, nil)
	if err != nil {
		return err
	}
	var granted struct{ Token string }
	err = json.Unmarshal(res.Body, &granted)
	r.token = granted.Token
	return err
}
