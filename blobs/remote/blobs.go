package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// commitTimeoutFactor multiplies Config.Patience after a blob's last byte, because Distribution then copies the blob.
	// The factor grows by one for each commitBytes of the blob.
	commitTimeoutFactor, commitBytes = 20, 1 << 30
	// cancelTimeout limits the cancellation of an upload.
	cancelTimeout = 5 * time.Second
)

func (c *Client) requestBlob(ctx context.Context, method, repository string, d digest.Digest, byteRange string) (*response, error) {
	r, err := c.newRequest(method, repository, "blobs", d.String())
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	if byteRange != "" {
		r.header.Set("Range", "bytes="+byteRange)
	}
	resp, err := c.do(ctx, r)
	if err == nil && isHTML(resp.Response) && resp.contentDigest() != d {
		return nil, resp.htmlError()
	}
	return resp, err
}

func checkDigest(d digest.Digest) error {
	if d.Validate() != nil {
		return newError(ErrRejected, "%.80q is not a valid digest", d.String())
	}
	return nil
}

// StatBlob returns the size of a blob, or -1 if the blob exists but the registry does not report its size. If HEAD is
// inconclusive, it requests the first byte instead: ECR Public denies HEAD, a bucket's URL may be signed only for GET,
// and some caches omit the length or report 0.
func (c *Client) StatBlob(ctx context.Context, repository string, d digest.Digest) (size int64, err error) {
	defer c.wrapError(&err, "look up blob %s of %s", d, repository)
	if err := checkDigest(d); err != nil {
		return 0, err
	}
	if empty := d == d.Algorithm().FromBytes(nil); empty || !c.skipBlobHead.Load() {
		resp, err := c.requestBlob(ctx, http.MethodHead, repository, d, "")
		if err == nil {
			resp.discard()
			if empty || resp.ContentLength > 0 {
				return resp.ContentLength, nil
			}
		} else if empty || (!isInconclusiveHead(err) && !errors.Is(err, ErrDenied) && !errors.Is(err, ErrUnsupported)) {
			return 0, err
		}
	}
	resp, err := c.requestBlob(ctx, http.MethodGet, repository, d, "0-0")
	if err != nil {
		return 0, err
	}
	c.skipBlobHead.Store(true)
	if resp.StatusCode == http.StatusPartialContent {
		defer resp.discard()
	} else { // the registry ignored Range, so do not drain the body
		defer resp.Body.Close()
	}
	return resp.seek(resp.Body, 0)
}

// OpenBlob returns a stream of a blob from offset to its end, and the blob's total size. The size is -1 if the registry
// does not report it; the caller must then limit how much it reads. If offset is 0 and the content does not match d, the
// stream returns ErrCorrupt instead of its last bytes. For other offsets the caller must verify the digest. ctx also
// applies to the stream, which the caller must close.
func (c *Client) OpenBlob(ctx context.Context, repository string, d digest.Digest, offset int64) (_ io.ReadCloser, size int64, err error) {
	wrapError := func(err *error) { c.wrapError(err, "get blob %s of %s", d, repository) }
	defer wrapError(&err)
	var byteRange string
	if offset > 0 {
		byteRange = fmt.Sprint(offset, "-")
	}
	resp, err := c.requestBlob(ctx, http.MethodGet, repository, d, byteRange)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusRequestedRangeNotSatisfiable {
		switch size, statErr := c.StatBlob(ctx, repository, d); {
		case statErr != nil:
		case size == offset:
			return http.NoBody, size, nil
		case size > offset: // go-containerregistry's registry accepts only ranges with an end (anchore/stereoscope#695)
			resp, err = c.requestBlob(ctx, http.MethodGet, repository, d, fmt.Sprint(offset, "-", size-1))
		}
	}
	if err != nil {
		return nil, 0, err
	}
	body := c.throttle(ctx, resp.Body)
	if size, err = resp.seek(body, offset); err != nil {
		resp.Body.Close()
		return nil, 0, err
	}
	stream := &download{Closer: resp.Body, r: bufio.NewReader(body), left: max(size-offset, -1), wrapError: wrapError}
	if offset <= 0 {
		stream.want, stream.hash = d, d.Algorithm().Digester()
	}
	return stream, size, nil
}

// seek advances body to offset if the registry ignored Range, and returns the blob's total size.
func (resp *response) seek(body io.Reader, offset int64) (size int64, err error) {
	if resp.StatusCode != http.StatusPartialContent {
		if _, err = io.CopyN(io.Discard, body, offset); errors.Is(err, io.EOF) {
			err = newError(ErrCorrupt, "the blob ends before byte %d", offset)
		}
		return resp.ContentLength, err
	}
	var first, last int64
	contentRange := resp.Header.Get("Content-Range")
	size = -1 // remains -1 if the size is "*"
	if n, _ := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &size); n < 2 || first != offset || (n == 3 && size <= first) {
		return 0, newError(ErrUnavailable, "asked for the bytes from %d, got the range %q", offset, contentRange)
	}
	return size, nil
}

// download is the stream that OpenBlob returns.
type download struct {
	io.Closer
	r *bufio.Reader
	// left is the number of bytes still expected, or -1 if unknown.
	left      int64
	want      digest.Digest
	hash      digest.Digester
	wrapError func(*error)
	err       error
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.err != nil || len(p) == 0 {
		return 0, d.err
	}
	n, d.err = d.next(p)
	if d.hash != nil {
		d.hash.Hash().Write(p[:n])
		if isEOF(d.err) && d.hash.Digest() != d.want {
			n, d.err = 0, newError(ErrCorrupt, "its content has the digest %s", d.hash.Digest())
		}
	}
	if !isEOF(d.err) {
		d.wrapError(&d.err)
	}
	return n, d.err
}

// isEOF reports whether err is the normal end of a stream.
func isEOF(err error) bool {
	return err == io.EOF //nolint:errorlint // a wrapped EOF comes from a broken connection
}

// next returns io.EOF together with the last bytes, so that Read can withhold them if the digest is wrong.
func (d *download) next(p []byte) (int, error) {
	if d.left < 0 {
		ahead, err := d.r.Peek(2)
		if err != nil {
			return copy(p, ahead), err
		}
		return d.r.Read(p[:min(len(p), d.r.Buffered()-1)])
	}
	n, err := d.r.Read(p[:min(int64(len(p)), d.left)])
	d.left -= int64(n)
	if d.left == 0 {
		return n, io.EOF
	}
	if isEOF(err) {
		err = newError(ErrUnavailable, "the response ends %d bytes early", d.left)
	}
	return n, err
}

// PushBlob uploads size bytes from r in one request, and the registry verifies them against d. An error from r is
// returned wrapped. r is not read after PushBlob returns. A failed upload is canceled if the registry is reachable.
func (c *Client) PushBlob(ctx context.Context, repository string, d digest.Digest, size int64, r io.Reader) (err error) {
	defer c.wrapError(&err, "push blob %s to %s", d, repository)
	start, err := c.newUploadRequest(repository, d)
	if err != nil {
		return err
	}
	resp, err := c.doWrite(ctx, start)
	if err != nil {
		return err
	}
	to, err := resp.location()
	if err != nil {
		return err
	}
	body := &upload{r: c.throttle(ctx, r), size: size}
	_, err = c.doWrite(ctx, &request{
		method: http.MethodPut,
		url:    withDigest(to, d),
		scope:  start.scope,
		header: http.Header{"Content-Type": {"application/octet-stream"}},
		stream: body,
	})
	if err == nil {
		return nil
	}
	c.cancelUpload(ctx, to, start.scope)
	return cmp.Or(body.err, err)
}

func (c *Client) newUploadRequest(repository string, d digest.Digest) (*request, error) {
	r, err := c.newRequest(http.MethodPost, repository, "blobs", "uploads")
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	r.url.Path += "/"
	if d.Algorithm() != digest.Canonical {
		r.url.RawQuery = "digest-algorithm=" + d.Algorithm().String()
	}
	return r, nil
}

// withDigest returns the URL that commits an upload. The query is not encoded again, because it may be signed.
func withDigest(location *url.URL, d digest.Digest) *url.URL {
	to := *location
	if to.RawQuery != "" {
		to.RawQuery += "&"
	}
	to.RawQuery += "digest=" + url.QueryEscape(d.String())
	return &to
}

func (c *Client) cancelUpload(ctx context.Context, location *url.URL, scope string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	// Best effort; registries expire abandoned uploads.
	_, _ = c.doWrite(ctx, &request{method: http.MethodDelete, url: location, scope: scope})
}

// MountBlob mounts a blob into repository from the repository from of the same registry. If from is empty, the registry
// may use any repository. If mounted is false, the caller must push the blob.
func (c *Client) MountBlob(ctx context.Context, repository, from string, d digest.Digest) (mounted bool, err error) {
	defer c.wrapError(&err, "mount blob %s in %s", d, repository)
	r, err := c.newUploadRequest(repository, d)
	if err != nil {
		return false, err
	}
	pushScope, query := r.scope, url.Values{"mount": {d.String()}}
	if from != "" {
		if from, err = c.remoteName(from); err != nil {
			return false, err
		}
		r.scope += " repository:" + from + ":pull"
		query.Set("from", from)
	}
	r.url.RawQuery = query.Encode()
	resp, err := c.doWrite(ctx, r)
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, ErrNotFound), errors.Is(err, ErrUnsupported), errors.Is(err, ErrRejected),
		statusOf(err) == http.StatusInternalServerError:
		return false, nil // may concern only mounts or the source repository; the push will show
	case err != nil:
		return false, err
	case resp.StatusCode != http.StatusCreated:
		if to, err := resp.location(); err == nil {
			c.cancelUpload(ctx, to, pushScope)
		}
	}
	return resp.StatusCode == http.StatusCreated, nil
}

// upload is a streamed request body. The transport reads it in its own goroutine, possibly after the response has
// arrived.
type upload struct {
	// size is the length of the body. before is the number of the blob's bytes that precede the body of a committing request.
	size, before int64
	watchdog     *watchdog

	mu      sync.Mutex // guards the fields below
	r       io.Reader
	sent    int64
	stopped bool
	// err is the error from reading r.
	err error
}

func (u *upload) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stopped {
		return 0, io.ErrClosedPipe
	}
	u.watchdog.pause()
	n, err := u.r.Read(p)
	u.sent += int64(n)
	switch {
	case err != nil && err != io.EOF:
		u.err = err
	case u.size >= 0 && (u.sent > u.size || (err == io.EOF && u.sent < u.size)):
		u.err = newError(ErrCorrupt, "the blob does not have the %d bytes that were announced", u.size)
	}
	if err == io.EOF || u.sent == u.size {
		u.watchdog.reset(commitTimeoutFactor + float64(u.before+u.sent)/commitBytes)
	} else {
		u.watchdog.reset(1)
	}
	if u.err != nil {
		return 0, u.err
	}
	return n, err
}

func (u *upload) stop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stopped = true
}
