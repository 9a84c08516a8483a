package demo

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Client is a minimal client of the OCI distribution API. It opens a connection for each request, so behind a load
// balancer successive requests reach different nodes.
type Client struct{ HTTP *http.Client }

// requestTimeout limits each request. The demo's images are small.
const requestTimeout = 15 * time.Second

// NewClient returns a client that does not reuse connections.
func NewClient() *Client {
	return &Client{&http.Client{
		Timeout:   requestTimeout,
		Transport: &http.Transport{DisableKeepAlives: true},
	}}
}

// Push pushes an image. Request n goes to bases[n % len(bases)], so the POST, PATCH and PUT of one layer may reach three
// nodes.
func (c *Client) Push(ctx context.Context, bases []string, name, tag string, i *Image) error {
	next := 0
	base := func() string {
		next++
		return bases[(next-1)%len(bases)]
	}
	for _, blob := range [][]byte{i.Layer, i.config} {
		if err := c.pushBlob(ctx, base, name, blob); err != nil {
			return fmt.Errorf("push blob of %d bytes: %w", len(blob), err)
		}
	}
	target := base() + "/v2/" + name + "/manifests/" + tag
	_, err := c.do(ctx, http.MethodPut, target, i.manifest, ocispec.MediaTypeImageManifest, http.StatusCreated)
	if err != nil {
		return fmt.Errorf("push manifest: %w", err)
	}
	return nil
}

func (c *Client) pushBlob(ctx context.Context, base func() string, name string, blob []byte) error {
	uploadURL := base() + "/v2/" + name + "/blobs/uploads/"
	for _, step := range []struct {
		method string
		body   []byte
		status int
	}{
		{http.MethodPost, nil, http.StatusAccepted},
		{http.MethodPatch, blob, http.StatusAccepted},
	} {
		res, err := c.do(ctx, step.method, uploadURL, step.body, "application/octet-stream", step.status)
		if err != nil {
			return err
		}
		// The path and query identify the upload. Send the next request to the next node.
		loc, err := url.Parse(res.header.Get("Location"))
		if err != nil {
			return fmt.Errorf("location of the upload: %w", err)
		}
		uploadURL = base() + loc.RequestURI()
	}
	u, err := url.Parse(uploadURL)
	if err != nil {
		return fmt.Errorf("location of the upload: %w", err)
	}
	q := u.Query()
	q.Set("digest", digest.FromBytes(blob).String())
	u.RawQuery = q.Encode()
	_, err = c.do(ctx, http.MethodPut, u.String(), nil, "", http.StatusCreated)
	return err
}

// Pull pulls an image by its tag and checks that every byte matches i.
func (c *Client) Pull(ctx context.Context, base, name, tag string, i *Image) error {
	for path, want := range map[string][]byte{
		"/manifests/" + tag:                             i.manifest,
		"/blobs/" + digest.FromBytes(i.config).String(): i.config,
		"/blobs/" + digest.FromBytes(i.Layer).String():  i.Layer,
	} {
		res, err := c.do(ctx, http.MethodGet, base+"/v2/"+name+path, nil, "", http.StatusOK)
		if err != nil {
			return fmt.Errorf("pull %s: %w", path, err)
		}
		if !bytes.Equal(res.body, want) {
			return fmt.Errorf("pull %s: got %d bytes that differ from the %d that were pushed", path, len(res.body), len(want))
		}
	}
	return nil
}

type response struct {
	header http.Header
	body   []byte
}

// maxBodySize limits how much of a response is read.
const maxBodySize = 8 << 20

func (c *Client) do(ctx context.Context, method, url string, body []byte, mediaType string, want int) (*response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if mediaType != "" {
		req.Header.Set("Content-Type", mediaType)
	}
	req.Header.Set("Accept", ocispec.MediaTypeImageManifest+", */*")
	res, err := c.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }() // read-only
	got, err := io.ReadAll(io.LimitReader(res.Body, maxBodySize))
	if err != nil {
		return nil, err
	}
	if res.StatusCode != want {
		return nil, fmt.Errorf("%s %s: got status %d, expected %d: %s", method, req.URL.Path, res.StatusCode, want, excerpt(got))
	}
	return &response{res.Header, got}, nil
}

// excerpt returns the beginning of a response body, for error messages.
func excerpt(body []byte) string {
	const limit = 80
	if len(body) > limit {
		return string(body[:limit]) + "..."
	}
	return string(body)
}
