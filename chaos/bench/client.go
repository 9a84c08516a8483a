package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// Client speaks HTTP/1.1 to a server, whichever it is. Operations go to its addresses in turn, as connections do behind a balancer.
type Client struct {
	addrs     []string
	trust     *tls.Config
	transport *http.Transport
	buffers   *sync.Pool
	next      atomic.Uint64
}

// NewClient has no connection yet. Without trust it speaks no TLS.
func NewClient(trust *tls.Config, addrs ...string) *Client {
	return &Client{addrs: addrs, trust: trust,
		transport: &http.Transport{TLSClientConfig: trust, MaxIdleConnsPerHost: 256, DisableCompression: true},
		buffers:   &sync.Pool{New: func() any { return new(make([]byte, 256<<10)) }}}
}

// Close ends the connections that are idle. The client can be used again.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// door is the way to one address.
type door struct {
	*Client
	base *url.URL
}

func (c *Client) door() door {
	base := &url.URL{Scheme: "http", Host: c.addr()}
	if c.trust != nil {
		base.Scheme = "https"
	}
	return door{c, base}
}

func (c *Client) addr() string { return c.addrs[c.next.Add(1)%uint64(len(c.addrs))] }

// request is one to a door. A redirect is a failure: each server must send the bytes itself.
type request struct {
	method, path string
	header       http.Header
	body         *io.SectionReader
	status       int // that is wanted
}

// statusError is an answer with another status than was wanted.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// do hands the body of the wanted answer to read.
func (d door) do(ctx context.Context, r request, read func(io.Reader) error) (http.Header, error) {
	target, err := d.base.Parse(r.path)
	if err != nil {
		return nil, err
	}
	q := &http.Request{Method: r.method, URL: target, Header: r.header}
	if r.header == nil {
		q.Header = http.Header{}
	}
	if r.body != nil {
		q.Body, q.ContentLength = io.NopCloser(r.body), r.body.Size()
	}
	answer, err := d.transport.RoundTrip(q.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.method, target.Path, err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != r.status {
		said, _ := io.ReadAll(io.LimitReader(answer.Body, 300)) // as much as comes: the status is the error
		return nil, &statusError{answer.StatusCode, fmt.Sprintf("%s %s: answered %d: %s", r.method, target.Path, answer.StatusCode, said)}
	}
	return answer.Header, read(answer.Body)
}

func discard(body io.Reader) error {
	_, err := io.Copy(io.Discard, body)
	return err
}

func section(content []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content)))
}

func contentType(media string) http.Header { return http.Header{"Content-Type": {media}} }

// pushBlob is POST and one PUT, or, streamed as docker does, POST, PATCH and an empty PUT. It says how long the PUT took.
func (d door) pushBlob(ctx context.Context, repo, digest string, content *io.SectionReader, streamed bool) (time.Duration, error) {
	const octets = "application/octet-stream"
	header, err := d.do(ctx, request{method: http.MethodPost, path: "/v2/" + repo + "/blobs/uploads/", status: http.StatusAccepted}, discard)
	if err == nil && streamed {
		header, err = d.do(ctx, request{http.MethodPatch, header.Get("Location"), contentType(octets), content, http.StatusAccepted}, discard)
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

func (d door) putManifest(ctx context.Context, repo, reference, media string, body []byte) error {
	return d.create(ctx, ManifestPath(repo, reference), media, section(body), digestOf(body))
}

// create is a PUT whose answer must name the digest.
func (d door) create(ctx context.Context, path, media string, body *io.SectionReader, digest string) error {
	header, err := d.do(ctx, request{http.MethodPut, path, contentType(media), body, http.StatusCreated}, discard)
	if said := header.Get("Docker-Content-Digest"); err == nil && said != digest {
		return fmt.Errorf("PUT %s: %s was created as %q", path, digest, said)
	}
	return err
}

// pushImage pushes a layer, its config and a manifest.
func (d door) pushImage(ctx context.Context, repo, tag string, l *Layer, manifest []byte) error {
	if _, err := d.pushBlob(ctx, repo, l.Digest, l.Reader(), false); err != nil {
		return err
	}
	config := configOf(l)
	if _, err := d.pushBlob(ctx, repo, digestOf(config), section(config), false); err != nil {
		return err
	}
	return d.putManifest(ctx, repo, tag, mediaManifest, manifest)
}

// pull reads a layer, or a range of it.
func (d door) pull(ctx context.Context, path string, l *Layer, offset, length int64) (Done, error) {
	r := request{method: http.MethodGet, path: path, status: http.StatusOK}
	if length < l.Size {
		r.header, r.status = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}, http.StatusPartialContent
	}
	_, err := d.do(ctx, r, func(body io.Reader) error { return l.check(body, offset, length, d.buffers) })
	return Done{Bytes: length}, err
}

// get reads an answer whole.
func (d door) get(ctx context.Context, path string) (content []byte, header http.Header, err error) {
	const most = 64 << 20
	r := request{method: http.MethodGet, path: path, header: http.Header{"Accept": {mediaManifest}}, status: http.StatusOK}
	header, err = d.do(ctx, r, func(body io.Reader) (err error) {
		content, err = io.ReadAll(io.LimitReader(body, most))
		return err
	})
	return content, header, err
}

// Answers is nil once the server answers a path with 200.
func (c *Client) Answers(ctx context.Context, path string) error {
	_, _, err := c.door().get(ctx, path)
	return err
}

// ManifestPath is where a registry has a manifest.
func ManifestPath(repo, reference string) string { return "/v2/" + repo + "/manifests/" + reference }

// BlobPath is where a registry has a layer.
func BlobPath(repo string, l *Layer) string { return "/v2/" + repo + "/blobs/" + l.Digest }
