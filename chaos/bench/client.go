package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// Client is an HTTP/1.1 client for any server under test. It sends operations to its addresses round-robin, like a load
// balancer.
type Client struct {
	// Authorization, if not empty, is sent as that header with every request. Set it before the first request.
	Authorization string

	addrs     []string
	tlsConfig *tls.Config
	transport *http.Transport
	buffers   *sync.Pool
	next      atomic.Uint64
}

// NewClient returns a client for the addresses. If the TLS configuration is nil, it uses plain HTTP.
func NewClient(tlsConfig *tls.Config, addrs ...string) *Client {
	return &Client{addrs: addrs, tlsConfig: tlsConfig,
		transport: &http.Transport{TLSClientConfig: tlsConfig, MaxIdleConnsPerHost: 256, DisableCompression: true},
		buffers:   &sync.Pool{New: func() any { return new(make([]byte, 256<<10)) }}}
}

// Close closes idle connections. The client remains usable.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// endpoint is a client bound to one address.
type endpoint struct {
	*Client
	base *url.URL
}

func (c *Client) nextEndpoint() endpoint {
	base := &url.URL{Scheme: "http", Host: c.addr()}
	if c.tlsConfig != nil {
		base.Scheme = "https"
	}
	return endpoint{c, base}
}

func (c *Client) addr() string { return c.addrs[c.next.Add(1)%uint64(len(c.addrs))] }

// request is a request to an endpoint. A redirect counts as a failure, because each server must send the bytes itself.
type request struct {
	method, path string
	header       http.Header
	body         *io.SectionReader
	status       int // expected status
}

// statusError reports a response with an unexpected status.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// do sends a request and, if the status is as expected, passes the response body to read.
func (d endpoint) do(ctx context.Context, r request, read func(io.Reader) error) (http.Header, error) {
	target, err := d.base.Parse(r.path)
	if err != nil {
		return nil, err
	}
	q := &http.Request{Method: r.method, URL: target, Header: r.header}
	if r.header == nil {
		q.Header = http.Header{}
	}
	if d.Authorization != "" {
		q.Header.Set("Authorization", d.Authorization)
	}
	if r.body != nil {
		q.Body, q.ContentLength = io.NopCloser(r.body), r.body.Size()
	}
	response, err := d.transport.RoundTrip(q.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.method, target.Path, err)
	}
	defer response.Body.Close()
	if response.StatusCode != r.status {
		got, _ := io.ReadAll(io.LimitReader(response.Body, 300)) // best effort; the status is the error
		return nil, &statusError{response.StatusCode, fmt.Sprintf("%s %s: responded with %d: %s", r.method, target.Path, response.StatusCode, got)}
	}
	return response.Header, read(response.Body)
}

func discard(body io.Reader) error {
	_, err := io.Copy(io.Discard, body)
	return err
}

func section(content []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content)))
}

func contentType(media string) http.Header { return http.Header{"Content-Type": {media}} }

// pushBlob uploads a blob with POST and PUT if chunk is 0. Otherwise it sends POST, a PATCH for every chunk bytes, and an
// empty PUT. A single PATCH has no Content-Range, as with Docker. It returns the duration of the PUT.
func (d endpoint) pushBlob(ctx context.Context, repo, digest string, content *io.SectionReader, chunk int64) (time.Duration, error) {
	const octets = "application/octet-stream"
	header, err := d.do(ctx, request{method: http.MethodPost, path: "/v2/" + repo + "/blobs/uploads/", status: http.StatusAccepted}, discard)
	if chunk > 0 {
		for at, size := int64(0), content.Size(); err == nil && at < size; at += chunk {
			part, fields := io.NewSectionReader(content, at, min(chunk, size-at)), contentType(octets)
			if chunk < size {
				fields.Set("Content-Range", fmt.Sprintf("%d-%d", at, at+part.Size()-1))
			}
			header, err = d.do(ctx, request{http.MethodPatch, header.Get("Location"), fields, part, http.StatusAccepted}, discard)
		}
		content = nil
	}
	if err != nil {
		return 0, err
	}
	location, err := url.Parse(header.Get("Location"))
	if err != nil {
		return 0, err
	}
	query := location.Query()
	query.Set("digest", digest)
	location.RawQuery = query.Encode()
	began := time.Now()
	err = d.create(ctx, location.String(), octets, content, digest)
	return time.Since(began), err
}

func (d endpoint) putManifest(ctx context.Context, repo, reference, media string, body []byte) error {
	return d.create(ctx, ManifestPath(repo, reference), media, section(body), digestOf(body))
}

// create sends a PUT and verifies the digest in the response.
func (d endpoint) create(ctx context.Context, path, media string, body *io.SectionReader, digest string) error {
	header, err := d.do(ctx, request{http.MethodPut, path, contentType(media), body, http.StatusCreated}, discard)
	if got := header.Get("Docker-Content-Digest"); err == nil && got != digest {
		return fmt.Errorf("PUT %s: %s was created as %q", path, digest, got)
	}
	return err
}

// pushImage pushes a layer, its config and a manifest.
func (d endpoint) pushImage(ctx context.Context, repo, tag string, l *Layer, manifest []byte) error {
	if _, err := d.pushBlob(ctx, repo, l.Digest, l.Reader(), 0); err != nil {
		return err
	}
	config := configOf(l)
	if _, err := d.pushBlob(ctx, repo, digestOf(config), section(config), 0); err != nil {
		return err
	}
	return d.putManifest(ctx, repo, tag, mediaManifest, manifest)
}

// pull reads a layer, or a range of it.
func (d endpoint) pull(ctx context.Context, path string, l *Layer, offset, length int64) (Done, error) {
	r := request{method: http.MethodGet, path: path, status: http.StatusOK}
	if length < l.Size {
		r.header, r.status = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}, http.StatusPartialContent
	}
	_, err := d.do(ctx, r, func(body io.Reader) error { return l.check(body, offset, length, d.buffers) })
	return Done{Bytes: length}, err
}

// get returns the whole body and the headers of a response.
func (d endpoint) get(ctx context.Context, path string) (content []byte, header http.Header, err error) {
	const maxBytes = 64 << 20
	r := request{method: http.MethodGet, path: path, header: http.Header{"Accept": {mediaManifest}}, status: http.StatusOK}
	header, err = d.do(ctx, r, func(body io.Reader) (err error) {
		content, err = io.ReadAll(io.LimitReader(body, maxBytes))
		return err
	})
	return content, header, err
}

// Answers returns nil if the server responds to a GET of path with 200.
func (c *Client) Answers(ctx context.Context, path string) error {
	_, _, err := c.nextEndpoint().get(ctx, path)
	return err
}

// Token returns a bearer token for pulls from and pushes to a repository. Harbor and Pontoon both serve the endpoint.
func (c *Client) Token(ctx context.Context, repo string) (string, error) {
	body, _, err := c.nextEndpoint().get(ctx, "/service/token?service=harbor-registry&scope=repository:"+repo+":pull,push")
	if err != nil {
		return "", err
	}
	var response struct {
		Token string `json:"token"`
	}
	if err := json.Unmarshal(body, &response); err != nil {
		return "", fmt.Errorf("decode the token for %s: %w", repo, err)
	}
	return response.Token, nil
}

// ManifestPath returns the URL path of a manifest.
func ManifestPath(repo, reference string) string { return "/v2/" + repo + "/manifests/" + reference }

// BlobPath returns the URL path of a layer.
func BlobPath(repo string, l *Layer) string { return "/v2/" + repo + "/blobs/" + l.Digest }
