package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// Chunks double from firstChunk to maxChunk, and shrink down to minChunk if connections break. firstChunk exceeds the 5
	// MiB that ECR requires. A blob of up to minChunk bytes is not worth resuming.
	minChunk, firstChunk, maxChunk = 1 << 20, 8 << 20, 64 << 20
	// maxChunks limits the chunks of a blob. S3 allows 10,000 parts, and interrupted chunks also use some.
	maxChunks = 2000
	// One call of Upload gives up after maxStalls consecutive failures without progress, or maxFailures in all.
	maxStalls, maxFailures = 4, 10_000
	// settleTime is the first delay after a failure, in which the registry stores the bytes that it has received.
	settleTime = 250 * time.Millisecond
)

// Uploader uploads blobs in chunks and resumes interrupted uploads. It is safe for concurrent use.
type Uploader struct {
	client *Client
	// noChunks is set once the registry has accepted a blob in one request after rejecting or truncating it in chunks.
	noChunks atomic.Bool
}

// NewUploader returns an Uploader for the registry of c.
func NewUploader(c *Client) *Uploader { return &Uploader{client: c} }

// Upload describes a blob to upload. All fields except Session are required.
type Upload struct {
	Repository string
	Digest     digest.Digest
	Size       int64
	// From returns the content from an offset. The previous reader is no longer used.
	From func(offset int64) (io.Reader, error)
	// Session is the last value that an earlier call passed to Save.
	Session UploadSession
	// Save is called when the upload starts and after each chunk, and with the zero value when the session has ended.
	Save func(UploadSession)
}

// UploadSession identifies an unfinished upload. Location may contain a token, so it must not be shown or logged.
type UploadSession struct {
	// Registry is the client's URL. A session of another registry is ignored.
	Registry, Location string
	// MinChunk is the registry's OCI-Chunk-Min-Length, or 0.
	MinChunk int64
}

// Upload uploads a blob with constant memory, and the registry verifies its digest. After a broken connection it asks the
// registry for the offset and continues, or starts again if the session is gone. It uses one request for a small blob, and
// if the registry rejects or mishandles chunks. After a transient error, a later call can continue the saved session.
func (u *Uploader) Upload(ctx context.Context, blob Upload) error {
	c := u.client
	if blob.Size <= minChunk || (u.noChunks.Load() && blob.Session.Location == "") {
		return c.pushWhole(ctx, blob)
	}
	start, err := c.newUploadRequest(blob.Repository, blob.Digest)
	if err != nil {
		return err
	}
	s := &chunkedUpload{Upload: blob, client: c, start: start, chunk: firstChunk, ceiling: maxChunk}
	if blob.Session.Registry == s.registry() {
		s.location, _ = url.Parse(blob.Session.Location) // nil starts a new session
	}
	err = s.run(ctx)
	c.wrapError(&err, "push blob %s to %s", blob.Digest, blob.Repository)
	switch {
	case err == nil:
	case errors.Is(s.readErr, ErrCorrupt), errors.Is(err, ErrNoRoom) && statusOf(err) != http.StatusRequestEntityTooLarge:
		s.cancel(ctx)
	case ctx.Err() != nil, s.readErr != nil, isOutage(err), !s.opened:
		return err
	case statusOf(err) == http.StatusInternalServerError && s.advanced: // the next call falls back if the error persists
		return err
	default:
		return u.fallBack(ctx, s, statusOf(err) != http.StatusInternalServerError)
	}
	blob.Save(UploadSession{})
	return err
}

// fallBack uploads a blob in one request after chunks have failed. Until that has succeeded the session is kept, because
// the failure may have had another cause.
func (u *Uploader) fallBack(ctx context.Context, s *chunkedUpload, rejected bool) error {
	if rejected { // the session may count against a quota
		s.cancel(ctx)
	}
	if err := u.client.pushWhole(ctx, s.Upload); err != nil {
		return err
	}
	if _, err := s.stored(ctx); err != nil {
		u.client.wrapError(&err, "push blob %s to %s", s.Digest, s.Repository)
		return err
	}
	s.cancel(ctx)
	if rejected {
		u.noChunks.Store(true)
	}
	s.Save(UploadSession{})
	return nil
}

func (c *Client) pushWhole(ctx context.Context, blob Upload) error {
	content, err := blob.From(0)
	if err != nil {
		return err
	}
	return c.PushBlob(ctx, blob.Repository, blob.Digest, blob.Size, content)
}

// statusOf returns the HTTP status that caused err, or 0.
func statusOf(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// isOutage reports whether err says nothing about an upload's session or about the registry's support for chunks.
func isOutage(err error) bool {
	switch statusOf(err) {
	case 0:
		return err != nil && !errors.Is(err, ErrCorrupt)
	case http.StatusUnauthorized, http.StatusRequestTimeout,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return errors.Is(err, ErrLimited)
}

// chunkedUpload is the state of one call of Upload.
type chunkedUpload struct {
	Upload
	client *Client
	start  *request
	// location is nil if there is no session. opened is true if there has been one.
	location *url.URL
	opened   bool
	// offset is the number of bytes that the registry has. advanced is true if it has accepted any in this call.
	offset   int64
	advanced bool
	// surplus is 1 if the registry reports one byte more than it has, as Quay does (fetch_existing_upload in
	// endpoints/v2/blob.py of https://github.com/quay/quay).
	surplus int64
	// chunk is the size of the next chunk, which grows up to ceiling.
	chunk, ceiling int64
	// readErr is the error from reading the content.
	readErr error
}

func (s *chunkedUpload) registry() string { return s.client.root.String() + s.client.repoPrefix }

// run sends chunks until the blob is committed, or until failures persist.
func (s *chunkedUpload) run(ctx context.Context) error {
	s.opened = s.location != nil
	if s.opened {
		switch done, err := s.locate(ctx); {
		case isOutage(err) && !errors.Is(err, ErrLimited) && !sameOrigin(s.location, s.client.root):
			// The registry may have named a wrong public URL, which would fail every later call even after it is corrected.
			s.location, s.opened = nil, false
		case done, err != nil:
			return err
		}
	}
	furthest, stalls := s.offset, 0
	for failures := 1; ; failures++ {
		err := s.sendAll(ctx)
		if err == nil {
			_, err = s.stored(ctx)
			return err
		}
		if s.readErr != nil || s.location == nil || !mayResume(err) || !sleep(ctx, settleTime<<stalls) {
			return cmp.Or(s.readErr, ctx.Err(), err)
		}
		failedAt := s.offset
		if done, err := s.locate(ctx); done || err != nil {
			return err
		}
		reached := max(s.offset, failedAt)
		stalls++
		if reached > furthest {
			furthest, stalls, s.advanced = reached, 0, true
		}
		if stalls == maxStalls || failures == maxFailures {
			return err
		}
		switch status := statusOf(err); {
		case status == http.StatusRequestedRangeNotSatisfiable && s.offset == failedAt:
			if s.offset == 0 || s.surplus > 0 { // the chunk itself was rejected, as GHCR does above 4 MiB
				return err
			}
			s.offset, s.surplus = s.offset-1, 1
		case s.offset <= failedAt && (status == 0 || status == http.StatusRequestEntityTooLarge || status == http.StatusGatewayTimeout):
			s.chunk = max(min(s.chunk, s.Size)/4, minChunk) // the whole chunk was lost
			s.ceiling = s.chunk
		}
	}
}

// mayResume reports whether it is worth asking for the offset and sending a chunk again.
func mayResume(err error) bool {
	switch statusOf(err) {
	case http.StatusNotFound, http.StatusConflict, http.StatusRequestEntityTooLarge, http.StatusRequestedRangeNotSatisfiable:
		return true
	}
	return errors.Is(err, ErrUnavailable)
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// stored reports whether the registry has the blob. It returns ErrCorrupt if the blob has another size there: Artifactory
// has accepted all chunks and kept only the last one (https://github.com/wasmCloud/wasmCloud/issues/3405).
func (s *chunkedUpload) stored(ctx context.Context) (bool, error) {
	size, err := s.client.StatBlob(ctx, s.Repository, s.Digest)
	switch {
	case err == nil && size >= 0 && size != s.Size:
		return false, newError(ErrCorrupt, "the registry has stored %d of its %d bytes: delete the blob there", size, s.Size)
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrLimited), ctx.Err() != nil:
		return false, cmp.Or(err, ctx.Err())
	}
	return err == nil, nil
}

// locate asks the registry for the offset, and forgets a session that is gone. done is true if the blob has been committed.
func (s *chunkedUpload) locate(ctx context.Context) (done bool, err error) {
	if done, err := s.stored(ctx); done || err != nil {
		return done, err
	}
	resp, err := s.client.doWrite(ctx, &request{method: http.MethodGet, url: s.location, scope: s.start.scope})
	if isOutage(err) {
		return false, err
	}
	if err == nil {
		if offset, ok := parseUploadRange(resp.Header.Get("Range")); ok && offset <= s.Size+1 {
			s.offset = min(max(offset-s.surplus, 0), s.Size)
			s.moveTo(resp)
			return false, nil
		}
	}
	s.cancel(ctx)
	return false, nil
}

// parseUploadRange returns the number of bytes in an upload. Registries report an empty upload as "0-0" or "0--1".
func parseUploadRange(header string) (int64, bool) {
	text, ok := strings.CutPrefix(strings.TrimPrefix(header, "bytes="), "0-")
	last, err := strconv.ParseInt(text, 10, 63)
	if last <= 0 {
		return 0, ok && err == nil
	}
	return last + 1, ok && err == nil
}

// moveTo adopts the response's location, if it has one. Distribution changes it with every chunk.
func (s *chunkedUpload) moveTo(resp *response) {
	if to, err := resp.location(); err == nil {
		s.location = to
	}
	s.Session.Registry, s.Session.Location = s.registry(), s.location.String()
	s.Save(s.Session)
}

func (s *chunkedUpload) cancel(ctx context.Context) {
	if s.location != nil {
		s.client.cancelUpload(ctx, s.location, s.start.scope)
	}
	s.location, s.offset = nil, 0
}

func (s *chunkedUpload) open(ctx context.Context) error {
	resp, err := s.client.doWrite(ctx, s.start)
	if err != nil {
		return err
	}
	if s.location, err = resp.location(); err != nil {
		return err
	}
	s.Session.MinChunk, _ = strconv.ParseInt(resp.Header.Get("Oci-Chunk-Min-Length"), 10, 64) // 0 if absent
	s.opened = true
	s.moveTo(resp)
	return nil
}

// sendAll sends the remaining chunks. The last one is the body of the PUT that commits the blob, so a blob that fits into
// one chunk needs no support for chunks.
func (s *chunkedUpload) sendAll(ctx context.Context) error {
	if s.location == nil {
		if err := s.open(ctx); err != nil {
			return err
		}
	}
	for {
		length := chunkLength(s.offset, s.Size, s.chunk, s.Session.MinChunk)
		last := s.offset+length == s.Size
		resp, err := s.sendChunk(ctx, length, last)
		if err != nil || last {
			return err
		}
		// The response's Range is not used, because ECR does not update it (aws/containers-roadmap#2831).
		s.offset, s.chunk, s.advanced = s.offset+length, min(2*s.chunk, s.ceiling), true
		s.moveTo(resp)
	}
}

// chunkLength returns the length of the chunk at offset. Chunks end at multiples of a power of two, where the parts of a
// Pontoon target on S3 end. Its largest layers need almost all part numbers, and any other end would waste some.
func chunkLength(offset, size, preferred, least int64) int64 {
	unit := int64(1) << bits.Len64(uint64(max(preferred, min(least, size), size/maxChunks)-1))
	length := unit - offset%unit
	if length < least {
		length += unit
	}
	return min(length, size-offset)
}

func (s *chunkedUpload) sendChunk(ctx context.Context, length int64, last bool) (*response, error) {
	content, err := s.From(s.offset)
	s.readErr = err
	if err != nil {
		return nil, err
	}
	body := &upload{r: s.client.throttle(ctx, io.LimitReader(content, length)), size: length}
	r := &request{
		method: http.MethodPatch,
		url:    s.location,
		scope:  s.start.scope,
		header: http.Header{"Content-Type": {"application/octet-stream"}},
		stream: body,
	}
	if length > 0 {
		r.header.Set("Content-Range", fmt.Sprintf("%d-%d", s.offset, s.offset+length-1))
	}
	if last {
		r.method, r.url, body.before = http.MethodPut, withDigest(s.location, s.Digest), s.offset
	}
	resp, err := s.client.doWrite(ctx, r)
	s.readErr = body.err
	return resp, cmp.Or(body.err, err)
}
