package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// Client speaks the OCI distribution protocol to one address.
type Client struct {
	BaseURL string // http://host:port
	HTTP    *http.Client
}

// Response is an HTTP response with its complete body.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// StatusError reports a response with an unexpected status.
type StatusError struct {
	Request string
	Response
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: responded with %d: %.300s", e.Request, e.Status, e.Body)
}

// NewClient returns a client with its own connections and a request timeout of one minute.
func NewClient(base string) *Client {
	return &Client{BaseURL: base, HTTP: &http.Client{
		Timeout:   time.Minute,
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
	}}
}

// NewClientFrom is NewClient for a client with the given source IP address.
func NewClientFrom(address, base string) *Client {
	r, dialer := NewClient(base), &net.Dialer{Timeout: 10 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	r.HTTP.Transport.(*http.Transport).DialContext = dialer.DialContext
	return r
}

// Do sends one request and reads the whole response.
func (r *Client) Do(ctx context.Context, method, path string, header http.Header, body io.Reader) (Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, r.BaseURL+strings.TrimPrefix(path, r.BaseURL), body)
	if err != nil {
		return Response{}, err
	}
	for key, values := range header {
		request.Header[key] = values
	}
	response, err := r.HTTP.Do(request)
	if err != nil {
		return Response{}, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return Response{}, fmt.Errorf("read answer of %s %s: %w", method, path, err)
	}
	return Response{Status: response.StatusCode, Header: response.Header, Body: content}, nil
}

// Expect sends one request and returns a *StatusError if the response has another status.
func (r *Client) Expect(ctx context.Context, status int, method, path string, header http.Header, body []byte) (Response, error) {
	var reader io.Reader
	if body != nil {
		reader = bytes.NewReader(body)
	}
	a, err := r.Do(ctx, method, path, header, reader)
	if err != nil {
		return a, err
	}
	if a.Status != status {
		return a, &StatusError{fmt.Sprintf("%s %s, want %d", method, path, status), a}
	}
	return a, nil
}

// Check sends a request without a body. It returns an error unless the response has the status, and its body or
// authentication challenge contains all the words.
func (r *Client) Check(ctx context.Context, status int, method, path string, words ...string) error {
	a, err := r.Expect(ctx, status, method, path, nil, nil)
	if err != nil {
		return err
	}
	said := a.Header.Get("WWW-Authenticate") + " " + string(a.Body)
	for _, word := range words {
		if !strings.Contains(said, word) {
			return fmt.Errorf("%s %s: responded with %d without %q: %s", method, path, status, word, said)
		}
	}
	return nil
}

// OpenUpload starts a blob upload and returns its location.
func (r *Client) OpenUpload(ctx context.Context, repo string) (string, error) {
	a, err := r.Expect(ctx, http.StatusAccepted, http.MethodPost, "/v2/"+repo+"/blobs/uploads/", nil, nil)
	if err != nil {
		return "", err
	}
	return a.Header.Get("Location"), nil
}

// Patch uploads a chunk at the offset and returns the next location.
func (r *Client) Patch(ctx context.Context, location string, offset int, chunk []byte) (string, error) {
	header := http.Header{
		"Content-Type":  {"application/octet-stream"},
		"Content-Range": {fmt.Sprintf("%d-%d", offset, offset+len(chunk)-1)},
	}
	a, err := r.Expect(ctx, http.StatusAccepted, http.MethodPatch, location, header, chunk)
	if err != nil {
		return "", err
	}
	if got, want := a.Header.Get("Range"), fmt.Sprintf("0-%d", offset+len(chunk)-1); got != want {
		return "", fmt.Errorf("PATCH at %d: got the range %q, want %q", offset, got, want)
	}
	return a.Header.Get("Location"), nil
}

// UploadOffset returns the number of bytes of an upload that are stored.
func (r *Client) UploadOffset(ctx context.Context, location string) (int, error) {
	a, err := r.Expect(ctx, http.StatusNoContent, http.MethodGet, location, nil, nil)
	if err != nil {
		return 0, err
	}
	var last int
	if _, err := fmt.Sscanf(a.Header.Get("Range"), "0-%d", &last); err != nil {
		return 0, fmt.Errorf("status of upload: range %q: %w", a.Header.Get("Range"), err)
	}
	if last == 0 {
		return 0, nil // "0-0" means one byte or none; no test stores exactly one byte
	}
	return last + 1, nil
}

// CommitUpload completes an upload.
func (r *Client) CommitUpload(ctx context.Context, location, digest string) error {
	_, err := r.Expect(ctx, http.StatusCreated, http.MethodPut, WithQuery(location, "digest="+digest), nil, nil)
	return err
}

// PushBlob uploads a small blob with a POST and one PUT, as most clients do.
func (r *Client) PushBlob(ctx context.Context, repo string, content []byte) error {
	location, err := r.OpenUpload(ctx, repo)
	if err != nil {
		return err
	}
	header := http.Header{"Content-Type": {"application/octet-stream"}}
	_, err = r.Expect(ctx, http.StatusCreated, http.MethodPut, WithQuery(location, "digest="+DigestOf(content)), header, content)
	return err
}

// PutManifest uploads a manifest under a tag or digest.
func (r *Client) PutManifest(ctx context.Context, repo, reference, mediaType string, body []byte) error {
	header := http.Header{"Content-Type": {mediaType}}
	_, err := r.Expect(ctx, http.StatusCreated, http.MethodPut, "/v2/"+repo+"/manifests/"+reference, header, body)
	return err
}

// Resolve returns the digest that a tag points to.
func (r *Client) Resolve(ctx context.Context, repo, tag string) (string, error) {
	header := http.Header{"Accept": {MediaManifest, MediaIndex}}
	a, err := r.Expect(ctx, http.StatusOK, http.MethodHead, "/v2/"+repo+"/manifests/"+tag, header, nil)
	return a.Header.Get("Docker-Content-Digest"), err
}

// ResolveRetrying is Resolve with retries on 503. A stalled machine responds with 503, which does not mean that an
// acknowledged tag is lost.
func (r *Client) ResolveRetrying(ctx context.Context, repo, tag string) (digest string, err error) {
	for range 10 {
		if digest, err = r.Resolve(ctx, repo, tag); err == nil || !strings.Contains(err.Error(), "responded with 503") {
			break
		}
		time.Sleep(500 * time.Millisecond)
	}
	return digest, err
}

// PullBlob downloads a blob and verifies its digest.
func (r *Client) PullBlob(ctx context.Context, repo, digest string) error {
	a, err := r.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/blobs/"+digest, nil, nil)
	if err != nil {
		return err
	}
	if got := DigestOf(a.Body); got != digest {
		return fmt.Errorf("blob %s has the digest %s (%d bytes)", digest, got, len(a.Body))
	}
	return nil
}

// PullImage downloads a manifest and everything that it references, verifies all digests, and returns the digest of the
// manifest.
func (r *Client) PullImage(ctx context.Context, repo, reference string) (string, error) {
	header := http.Header{"Accept": {MediaManifest, MediaIndex, MediaDocker}}
	a, err := r.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+reference, header, nil)
	if err != nil {
		return "", err
	}
	digest := DigestOf(a.Body)
	if said := a.Header.Get("Docker-Content-Digest"); said != digest || (strings.HasPrefix(reference, "sha256:") && reference != digest) {
		return "", fmt.Errorf("manifest %s of %s was called %q and has digest %s", reference, repo, said, digest)
	}
	var m Manifest
	if err := json.Unmarshal(a.Body, &m); err != nil {
		return "", fmt.Errorf("decode manifest %s of %s: %w", reference, repo, err)
	}
	for _, d := range m.Manifests {
		if _, err := r.PullImage(ctx, repo, d.Digest); err != nil {
			return "", err
		}
	}
	blobs := m.Layers
	if m.Config != nil {
		blobs = append(blobs, *m.Config)
	}
	for _, d := range blobs {
		if err := r.PullBlob(ctx, repo, d.Digest); err != nil {
			return "", err
		}
	}
	return digest, nil
}

// WithQuery appends a query to a location that may already have one.
func WithQuery(location, query string) string {
	if strings.Contains(location, "?") {
		return location + "&" + query
	}
	return location + "?" + query
}
