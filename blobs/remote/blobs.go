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
	// After the last byte of a blob a registry may take so many times Config.Patience: distribution then copies it.
	commitTime = 20
	// cancelTime bounds the ending of an upload that is not needed.
	cancelTime = 5 * time.Second
)

func (c *Client) askBlob(ctx context.Context, method, repository string, d digest.Digest, byteRange string) (*answer, error) {
	r, err := c.at(method, repository, "blobs", d.String())
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	if byteRange != "" {
		r.header.Set("Range", "bytes="+byteRange)
	}
	a, err := c.do(ctx, r)
	if err == nil && isPage(a.Response) && a.claimed() != d {
		a.discard()
		return nil, pageError(a.Response)
	}
	return a, err
}

func checkDigest(d digest.Digest) error {
	if d.Validate() != nil {
		return failure(ErrRejected, "%.80q is not a valid digest", d.String())
	}
	return nil
}

// StatBlob answers the bytes of a blob; -1 if the registry has it and does not say. Where a HEAD does not tell, the first
// byte is asked for: ECR Public denies it, a bucket's URL may be signed for GET alone, and some caches give it no length, or 0.
func (c *Client) StatBlob(ctx context.Context, repository string, d digest.Digest) (size int64, err error) {
	defer c.about(&err, "look up blob %s of %s", d, repository)
	if err := checkDigest(d); err != nil {
		return 0, err
	}
	if empty := d == d.Algorithm().FromBytes(nil); empty || !c.failsHeads.Load() {
		a, err := c.askBlob(ctx, http.MethodHead, repository, d, "")
		if err == nil {
			if a.discard(); empty || a.ContentLength > 0 {
				return a.ContentLength, nil
			}
		} else if empty || !isForeign(err) && !errors.Is(err, ErrDenied) && !errors.Is(err, ErrUnsupported) {
			return 0, err
		}
	}
	a, err := c.askBlob(ctx, http.MethodGet, repository, d, "0-0")
	if err != nil {
		return 0, err
	}
	c.failsHeads.Store(true)
	if a.StatusCode == http.StatusPartialContent {
		defer a.discard()
	} else { // it sends all
		defer a.Body.Close()
	}
	return a.seek(a.Body, 0)
}

// OpenBlob reads a blob from an offset to its end, and answers the bytes of the whole; -1 if the registry does not say, and
// the caller must then bound what it reads. Read from its start, a blob that does not fit its digest ends with ErrCorrupt in
// place of its last bytes. From elsewhere the caller must hash. ctx bounds the stream too. The caller closes.
func (c *Client) OpenBlob(ctx context.Context, repository string, d digest.Digest, offset int64) (_ io.ReadCloser, size int64, err error) {
	about := func(err *error) { c.about(err, "get blob %s of %s", d, repository) }
	defer about(&err)
	var rest string
	if offset > 0 {
		rest = fmt.Sprint(offset, "-")
	}
	a, err := c.askBlob(ctx, http.MethodGet, repository, d, rest)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusRequestedRangeNotSatisfiable {
		if size, err := c.StatBlob(ctx, repository, d); err == nil && size == offset {
			return http.NoBody, size, nil
		}
	}
	if err != nil {
		return nil, 0, err
	}
	body := c.paced(ctx, a.Body)
	if size, err = a.seek(body, offset); err != nil {
		a.Body.Close()
		return nil, 0, err
	}
	b := &download{Closer: a.Body, r: bufio.NewReader(body), left: max(size-offset, -1), about: about}
	if offset <= 0 {
		b.want, b.hash = d, d.Algorithm().Digester()
	}
	return b, size, nil
}

// seek brings the body to the offset, also if the registry has ignored Range, and answers the size of the whole.
func (a *answer) seek(body io.Reader, offset int64) (size int64, err error) {
	if a.StatusCode != http.StatusPartialContent {
		if _, err = io.CopyN(io.Discard, body, offset); errors.Is(err, io.EOF) {
			err = failure(ErrCorrupt, "the blob ends before byte %d", offset)
		}
		return a.ContentLength, err
	}
	var first, last int64
	said := a.Header.Get("Content-Range")
	size = -1 // stays for "*"
	if n, _ := fmt.Sscanf(said, "bytes %d-%d/%d", &first, &last, &size); n < 2 || first != offset || n == 3 && size <= first {
		return 0, failure(ErrUnavailable, "asked for the bytes from %d, got the range %q", offset, said)
	}
	return size, nil
}

// download is the body of a blob.
type download struct {
	io.Closer
	r *bufio.Reader
	// left is how many bytes must come; -1 if that is not known.
	left  int64
	want  digest.Digest
	hash  digest.Digester
	about func(*error)
	err   error
}

func (b *download) Read(p []byte) (n int, err error) {
	if b.err != nil || len(p) == 0 {
		return 0, b.err
	}
	n, b.err = b.next(p)
	if b.hash != nil {
		b.hash.Hash().Write(p[:n])
		if ended(b.err) && b.hash.Digest() != b.want {
			n, b.err = 0, failure(ErrCorrupt, "its content has the digest %s", b.hash.Digest())
		}
	}
	if !ended(b.err) {
		b.about(&b.err)
	}
	return n, b.err
}

// ended says whether a stream has come to its end.
func ended(err error) bool {
	return err == io.EOF //nolint:errorlint // an EOF that is wrapped is that of a connection
}

// next answers io.EOF together with the last bytes, so that they can be held back.
func (b *download) next(p []byte) (int, error) {
	if b.left < 0 {
		ahead, err := b.r.Peek(2)
		if err != nil {
			return copy(p, ahead), err
		}
		return b.r.Read(p[:min(len(p), b.r.Buffered()-1)])
	}
	n, err := b.r.Read(p[:min(int64(len(p)), b.left)])
	if b.left -= int64(n); b.left == 0 {
		return n, io.EOF
	}
	if ended(err) {
		err = failure(ErrUnavailable, "the response ends %d bytes early", b.left)
	}
	return n, err
}

// PushBlob stores size bytes of r in one request, which the registry checks against d. An error of r is returned, wrapped.
// r is not read after the return. An upload that fails is cancelled, if the registry can be reached.
func (c *Client) PushBlob(ctx context.Context, repository string, d digest.Digest, size int64, r io.Reader) (err error) {
	defer c.about(&err, "push blob %s to %s", d, repository)
	begin, err := c.beginUpload(repository, d)
	if err != nil {
		return err
	}
	a, err := c.write(ctx, begin)
	if err != nil {
		return err
	}
	to, err := a.location()
	if err != nil {
		return err
	}
	if to.RawQuery != "" { // which may be signed as it stands
		to.RawQuery += "&"
	}
	to.RawQuery += "digest=" + url.QueryEscape(d.String())
	body := &upload{r: c.paced(ctx, r), size: size}
	_, err = c.write(ctx, &request{
		method: http.MethodPut, url: to, scope: begin.scope, header: http.Header{"Content-Type": {"application/octet-stream"}}, stream: body,
	})
	if err == nil {
		return nil
	}
	c.cancelUpload(ctx, a, begin.scope)
	return cmp.Or(body.err, err)
}

func (c *Client) beginUpload(repository string, d digest.Digest) (*request, error) {
	r, err := c.at(http.MethodPost, repository, "blobs", "uploads")
	if err := cmp.Or(err, checkDigest(d)); err != nil {
		return nil, err
	}
	r.url.Path += "/"
	if d.Algorithm() != digest.Canonical {
		r.url.RawQuery = "digest-algorithm=" + d.Algorithm().String()
	}
	return r, nil
}

func (c *Client) cancelUpload(ctx context.Context, begun *answer, scope string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTime)
	defer cancel()
	if to, err := begun.location(); err == nil {
		_, _ = c.write(ctx, &request{method: http.MethodDelete, url: to, scope: scope}) // registries end forgotten uploads too
	}
}

// MountBlob gives a repository a blob that another one of the same registry has; with an empty from, any that the registry
// finds. If that is not done, the caller pushes it.
func (c *Client) MountBlob(ctx context.Context, repository, from string, d digest.Digest) (mounted bool, err error) {
	defer c.about(&err, "mount blob %s in %s", d, repository)
	r, err := c.beginUpload(repository, d)
	if err != nil {
		return false, err
	}
	push, query := r.scope, url.Values{"mount": {d.String()}}
	if from != "" {
		if from, err = c.named(from); err != nil {
			return false, err
		}
		r.scope += " repository:" + from + ":pull"
		query.Set("from", from)
	}
	r.url.RawQuery = query.Encode()
	a, err := c.write(ctx, r)
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, ErrNotFound), errors.Is(err, ErrUnsupported), errors.Is(err, ErrRejected):
		return false, nil // it may be of the source alone: the push tells
	case err != nil:
		return false, err
	case a.StatusCode != http.StatusCreated:
		c.cancelUpload(ctx, a, push)
	}
	return a.StatusCode == http.StatusCreated, nil
}

// upload is the body of a request, which the transport reads in a goroutine of its own, also after the answer has come.
type upload struct {
	size  int64
	watch *watch

	mu      sync.Mutex // guards all below
	r       io.Reader
	sent    int64
	stopped bool
	// err is the source's.
	err error
}

func (u *upload) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stopped {
		return 0, io.ErrClosedPipe
	}
	u.watch.rest()
	n, err := u.r.Read(p)
	u.sent += int64(n)
	switch {
	case err != nil && err != io.EOF:
		u.err = err
	case u.size >= 0 && (u.sent > u.size || err == io.EOF && u.sent < u.size):
		u.err = failure(ErrCorrupt, "the blob does not have the %d bytes that were announced", u.size)
	}
	if err == io.EOF || u.sent == u.size {
		u.watch.wait(commitTime)
	} else {
		u.watch.wait(1)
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
