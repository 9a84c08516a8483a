package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storedBlob is a blob that a request reads from the store. If its bytes are missing, it is marked as lost.
type storedBlob struct {
	*call
	digest meta.Digest
	// row is the blob's metadata record, with its location and size.
	row *metav1.Blob
}

// Adopted provides the stores of other registries that were imported in place. Their layers are served without being
// copied. Implementations must be safe for concurrent use.
type Adopted interface {
	// Source returns the store with the given name.
	Source(name string) (blobs.Source, error)
	// MayBeLost returns an error if a missing or corrupt object in the named store must not be marked as lost.
	MayBeLost(ctx context.Context, name, key string, size int64) error
}

// source returns the store that holds the blob.
func (b storedBlob) source() (blobs.Source, error) {
	if b.row.GetStore() == b.StoreName {
		return b.Store, nil
	}
	if b.Adopted != nil {
		if store, err := b.Adopted.Source(b.row.GetStore()); err == nil { // the node's health report has the error
			return store, nil
		}
	}
	return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"blob %s is in store %q, which this node does not have", b.digest, b.row.GetStore())
}

// agentURL returns the URL of the blob at the client's agent, or "". Agents can download only stored blobs, and only with a quorum.
func (b storedBlob) agentURL() string {
	if b.AgentRedirect == nil || b.openInFlight != nil || b.stale {
		return ""
	}
	return b.AgentRedirect(b.r, b.digest.String(), b.row.GetSize())
}

// presign returns a presigned URL if redirects are enabled and the store supports them. Multi-range requests are not
// redirected, because S3 responds to them with the whole object.
func (b storedBlob) presign() (url string, ok bool) {
	if !b.Redirect || b.openInFlight != nil || b.row.GetSize() == 0 {
		return "", false
	}
	if parts, _ := b.requestedRanges(); len(parts) > 1 {
		return "", false
	}
	store, err := b.source()
	if err != nil {
		return "", false
	}
	url, err = store.Presign(b.r.Context(), b.row.GetKey(), b.RedirectLifetime)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
		b.Log.InfoContext(b.r.Context(), "presign failed, blob is streamed", "key", b.row.GetKey(), "error", err)
	}
	return url, err == nil
}

// serve streams the blob or the requested ranges. It ignores Accept-Encoding, because the digest covers the stored bytes.
func (b storedBlob) serve() error {
	parts, result := b.requestedRanges()
	header := b.w.Header()
	status, part := http.StatusOK, span{0, b.row.GetSize()}
	switch {
	case result == unsatisfiable:
		header.Set("Content-Range", fmt.Sprintf("bytes */%d", b.row.GetSize()))
		return rangeNotSatisfiable(b.r.Header.Get("Range"), b.row.GetSize())
	case len(parts) > 1:
		return b.serveParts(parts)
	case result == partial:
		status, part = http.StatusPartialContent, parts[0]
		header.Set("Content-Range", b.contentRange(part))
	}
	in, err := b.open(part)
	if err != nil {
		header.Del("Content-Range")
		return err
	}
	if err = b.stream(status, in, part.length); err != nil {
		err = b.diagnose(err)
	}
	if cerr := in.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("close %s: %w", b.row.GetKey(), cerr)
	}
	return err
}

func (b storedBlob) requestedRanges() ([]span, rangeResult) {
	if condition := b.r.Header.Get("If-Range"); condition != "" && condition != etag(b.digest) {
		return nil, whole
	}
	return parseRanges(b.r.Header.Get("Range"), b.row.GetSize())
}

// open opens a range of the blob. If the object is missing, it marks the blob as lost, so that HEAD responds with 404 and
// the next push repairs it (BLOB-7).
func (b storedBlob) open(part span) (io.ReadCloser, error) {
	if b.openInFlight != nil {
		return b.openInFlight(b.r.Context(), part.offset, part.length)
	}
	store, err := b.source()
	if err != nil {
		return nil, err
	}
	if part.length == 0 {
		return http.NoBody, nil
	}
	started := time.Now()
	in, err := b.read(store, part)
	b.Timing(b.r.Context(), "store", time.Since(started))
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, b.markLost("the store has no such object")
	}
	if err != nil {
		return nil, b.diagnose(fmt.Errorf("open blob %s: %w", b.digest, err))
	}
	return in, nil
}

// read opens a range through the cache, if there is one.
func (b storedBlob) read(store blobs.Source, part span) (io.ReadCloser, error) {
	if b.Cache == nil {
		return store.Open(b.r.Context(), b.row.GetKey(), part.offset, part.length)
	}
	return b.Cache.Open(b.r.Context(), blobs.LayerIn(store, b.row.GetKey(), b.digest.String(), b.row.GetSize()), part.offset, part.length)
}

// stream sends length bytes from in. It reads the first bytes before writing the header, so an immediate store failure is
// a 503 and not a truncated response. It holds back the last bytes until the store has verified its checksum, so corrupt
// content never forms a complete response.
func (b storedBlob) stream(status int, in io.Reader, length int64) error {
	if checked, ok := in.(blobs.Checked); ok {
		return b.streamChecked(status, checked, length)
	}
	buffer := b.buffers.Get().(*[]byte)
	defer b.buffers.Put(buffer)
	first, err := readSome(in, (*buffer)[:min(int64(len(*buffer)), length)])
	if err == nil && int64(len(first)) == length {
		err = checksumError(in)
	}
	if err != nil {
		return fmt.Errorf("read blob: %w", err)
	}
	ctl := b.beginResponse(status, length)
	n, err := b.w.Write(first)
	sent := int64(n)
	if sent < length {
		_ = ctl.Flush() // send the header even if the store is slow; the next write reports any error
	}
	middle := *buffer
	if large := b.largeBuffers.get(length); large != nil {
		defer b.largeBuffers.put(large)
		middle = large[:]
	}
	for err == nil && sent < length {
		var m int64
		if left := length - sent; left > int64(len(*buffer)) {
			m, err = b.sendNext(ctl, in, middle[:min(int64(len(middle)), left-1)]) // leave the final byte to sendLast
		} else {
			m, err = b.sendLast(ctl, in, (*buffer)[:left])
		}
		sent += m
	}
	return b.endResponse(ctl, sent, err)
}

// streamChecked is like stream for a reader that holds back its own last bytes and needs no buffer.
func (b storedBlob) streamChecked(status int, in blobs.Checked, length int64) error {
	if b.openInFlight == nil {
		if err := in.Ready(); err != nil {
			return fmt.Errorf("read blob: %w", err)
		}
	}
	ctl := b.beginResponse(status, length)
	if b.openInFlight != nil {
		_ = ctl.Flush() // the range may arrive minutes later; the next write reports any error
	}
	var sent int64
	var err error
	for err == nil && sent < length {
		if err = in.Ready(); err != nil && b.r.Context().Err() == nil {
			b.Metrics.Sent(sent)
			return fmt.Errorf("read blob: %w", err)
		}
		if err == nil {
			_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout))
			var n int
			n, err = in.Send(b.w)
			sent += int64(n)
		}
	}
	return b.endResponse(ctl, sent, err)
}

// beginResponse writes the header of a response of length bytes.
func (b storedBlob) beginResponse(status int, length int64) *http.ResponseController {
	b.w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	if status == http.StatusOK { // Ollama takes the URL for its range requests from Location, even without a redirect
		b.setBlobLocation(b.digest)
	}
	ctl := http.NewResponseController(b.w)
	b.sent = true
	_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout)) // only test recorders lack deadlines
	b.w.WriteHeader(status)
	return ctl
}

// endResponse counts the sent bytes, flushes, and returns an error if the response is incomplete.
func (b storedBlob) endResponse(ctl *http.ResponseController, sent int64, err error) error {
	b.Metrics.Sent(sent)
	if err == nil {
		err = ctl.Flush()
		if errors.Is(err, http.ErrNotSupported) {
			err = nil
		}
		_ = ctl.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		return b.classifyStreamError(err)
	}
	return nil
}

// sendNext sends up to len(p) bytes, with sendfile if possible, and returns the number sent. io.Copy is unsuitable: it
// cannot find the file behind a store's decorators, and otherwise allocates a small buffer on each call.
func (b storedBlob) sendNext(ctl *http.ResponseController, in io.Reader, p []byte) (int64, error) {
	if b.r.TLS == nil {
		_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout))
		sent, err := blobs.SendFile(b.w, in, int64(len(p)))
		if err != nil { // sendfile reports a bad sector as an error of the connection
			if _, readErr := in.Read(p); blobs.IsUnreadable(readErr) && !errors.Is(readErr, io.EOF) {
				err = fmt.Errorf("%w: %w", errStoreRead, readErr)
			}
		}
		if sent > 0 || err != nil {
			return sent, err
		}
	}
	n, err := in.Read(p)
	return b.sendRead(ctl, p[:n], err)
}

// sendLast sends the final len(p) bytes, unless the store reports corruption, and returns the number sent.
func (b storedBlob) sendLast(ctl *http.ResponseController, in io.Reader, p []byte) (int64, error) {
	n, err := io.ReadFull(in, p)
	if err == nil {
		err = checksumError(in)
	}
	if errors.Is(err, blobs.ErrCorrupt) {
		return 0, err
	}
	return b.sendRead(ctl, p[:n], err)
}

// sendRead sends the bytes of a read even if the read failed, so that the client can resume after them.
func (b storedBlob) sendRead(ctl *http.ResponseController, p []byte, readErr error) (int64, error) {
	_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout)) // the read may have been slow
	sent, err := b.w.Write(p)
	if err != nil || readErr == nil {
		return int64(sent), err
	}
	return int64(sent), fmt.Errorf("%w: %w", errStoreRead, readErr)
}

// checksumError reads past the end of in and returns the store's checksum error, if any.
func checksumError(in io.Reader) error {
	var probe [1]byte
	if _, err := in.Read(probe[:]); errors.Is(err, blobs.ErrCorrupt) {
		return err
	}
	return nil
}

// errStoreRead distinguishes the errors of the store from those of the client's connection.
var errStoreRead = errors.New("the stream from the store failed")

// classifyStreamError attributes an interrupted stream to the store or to the client.
func (b storedBlob) classifyStreamError(err error) error {
	if errors.Is(err, errStoreRead) || errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrCorrupt) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		if b.r.Context().Err() == nil {
			return fmt.Errorf("read blob: %w", err)
		}
	}
	return clientGone(err)
}

// readSome reads at least one byte, unless p is empty.
func readSome(in io.Reader, p []byte) ([]byte, error) {
	if len(p) == 0 {
		return nil, nil
	}
	n, err := io.ReadAtLeast(in, p, 1)
	if n > 0 {
		return p[:n], nil
	}
	return nil, err
}
