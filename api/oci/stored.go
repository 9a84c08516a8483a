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

// stored is a blob that a call reads from the store, mostly to send it. Where its bytes are not there, it is marked
// lost (lost.go).
type stored struct {
	*call
	digest meta.Digest
	// row says where the bytes are, and how many.
	row *metav1.Blob
}

// Adopted are the stores of registries that were there before, from which layers are served where they lie. Safe for concurrent use.
type Adopted interface {
	// Source answers one by its name.
	Source(name string) (blobs.Source, error)
	// MayBeLost answers why an object of size bytes that is missing or wrong there does not count as lost.
	MayBeLost(ctx context.Context, name, key string, size int64) error
}

// source answers the store that the row names.
func (b stored) source() (blobs.Source, error) {
	if b.row.GetStore() == b.StoreName {
		return b.Store, nil
	}
	if b.Adopted != nil {
		if store, err := b.Adopted.Source(b.row.GetStore()); err == nil { // why not is for the operator, who hears it from the node's health
			return store, nil
		}
	}
	return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"blob %s is in store %q, which this node does not have", b.digest, b.row.GetStore())
}

// presign answers a URL of the store, if redirects are on and the store can make one. Who asks for several ranges is
// answered here: S3 serves one range a request, and the whole object for more.
func (b stored) presign() (url string, ok bool) {
	if !b.Redirect || b.arriving != nil || b.row.GetSize() == 0 {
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

// serve streams a blob or a part of it. Content is never encoded, whatever
// the client accepts: its digest is that of these bytes.
func (b stored) serve() error {
	parts, is := b.requestedRanges()
	header := b.w.Header()
	status, part := http.StatusOK, span{0, b.row.GetSize()}
	switch {
	case is == unsatisfiable:
		header.Set("Content-Range", fmt.Sprintf("bytes */%d", b.row.GetSize()))
		return notInBlob(b.r.Header.Get("Range"), b.row.GetSize())
	case len(parts) > 1:
		return b.serveParts(parts)
	case is == partial:
		status, part = http.StatusPartialContent, parts[0]
		header.Set("Content-Range", b.contentRange(part))
	}
	in, err := b.open(part)
	if err != nil {
		header.Del("Content-Range")
		return err
	}
	if err = b.stream(status, in, part.length); err != nil {
		err = b.suspect(err)
	}
	if cerr := in.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("close %s: %w", b.row.GetKey(), cerr)
	}
	return err
}

func (b stored) requestedRanges() ([]span, verdict) {
	if condition := b.r.Header.Get("If-Range"); condition != "" && condition != etag(b.digest) {
		return nil, whole
	}
	return parseRanges(b.r.Header.Get("Range"), b.row.GetSize())
}

// open opens a part of a blob. Bytes that the store does not have any more
// are reported, so that HEAD says 404 and the next push heals the blob (BLOB-7).
func (b stored) open(part span) (io.ReadCloser, error) {
	if b.arriving != nil {
		return b.arriving(b.r.Context(), part.offset, part.length)
	}
	store, err := b.source()
	if err != nil {
		return nil, err
	}
	if part.length == 0 {
		return http.NoBody, nil
	}
	began := time.Now()
	in, err := b.read(store, part)
	b.Timing(b.r.Context(), "store", time.Since(began))
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, b.markLost("the store has no such object")
	}
	if err != nil {
		return nil, b.suspect(fmt.Errorf("open blob %s: %w", b.digest, err))
	}
	return in, nil
}

// read asks the cache, or without one the store.
func (b stored) read(store blobs.Source, part span) (io.ReadCloser, error) {
	if b.Cache == nil {
		return store.Open(b.r.Context(), b.row.GetKey(), part.offset, part.length)
	}
	return b.Cache.Open(b.r.Context(), blobs.LayerIn(store, b.row.GetKey(), b.digest.String(), b.row.GetSize()), part.offset, part.length)
}

// stream sends length bytes of in. The first of them are read before the header
// is sent, so that a store that fails at once is a 503 and no broken answer; the last are sent
// when the store has said what it has to say of all, so that bytes that are found wrong never make a whole answer.
func (b stored) stream(status int, in io.Reader, length int64) error {
	if checked, ok := in.(blobs.Checked); ok {
		return b.relay(status, checked, length)
	}
	buffer := b.buffers.Get().(*[]byte)
	defer b.buffers.Put(buffer)
	first, err := readSome(in, (*buffer)[:min(int64(len(*buffer)), length)])
	if err == nil && int64(len(first)) == length {
		err = atEnd(in)
	}
	if err != nil {
		return fmt.Errorf("read blob: %w", err)
	}
	ctl := b.begin(status, length)
	n, err := b.w.Write(first)
	sent := int64(n)
	if sent < length {
		_ = ctl.Flush() // the client hears the header, however long the store takes; the next write meets the error too
	}
	middle := *buffer
	if wide := b.wide.take(length); wide != nil {
		defer b.wide.give(wide)
		middle = wide[:]
	}
	for err == nil && sent < length {
		var m int64
		if left := length - sent; left > int64(len(*buffer)) {
			m, err = b.next(ctl, in, middle[:min(int64(len(middle)), left-1)]) // the last byte is for last
		} else {
			m, err = b.last(ctl, in, (*buffer)[:left])
		}
		sent += m
	}
	return b.end(ctl, sent, err)
}

// relay is stream for what holds its last bytes back by itself, and needs no buffer here.
func (b stored) relay(status int, in blobs.Checked, length int64) error {
	if err := in.Ready(); err != nil {
		return fmt.Errorf("read blob: %w", err)
	}
	ctl := b.begin(status, length)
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
	return b.end(ctl, sent, err)
}

// begin sends the header of an answer of length bytes.
func (b stored) begin(status int, length int64) *http.ResponseController {
	b.w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	ctl := http.NewResponseController(b.w)
	b.sent = true
	_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout)) // a writer without deadlines is a test's
	b.w.WriteHeader(status)
	return ctl
}

// end ends an answer of which so many bytes were sent, and answers why it is not whole.
func (b stored) end(ctl *http.ResponseController, sent int64, err error) error {
	b.Metrics.Sent(sent)
	if err == nil {
		err = ctl.Flush()
		if errors.Is(err, http.ErrNotSupported) {
			err = nil
		}
		_ = ctl.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		return b.cut(err)
	}
	return nil
}

// next sends some bytes of a stream, at most as many as p holds, and answers how many it sent. They go by sendfile where they can.
// io.Copy would do for neither way: it finds no file below a store's decorators, and without one it makes a small buffer for each call.
func (b stored) next(ctl *http.ResponseController, in io.Reader, p []byte) (int64, error) {
	if b.r.TLS == nil {
		_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout))
		if sent, err := blobs.SendFile(b.w, in, int64(len(p))); sent > 0 || err != nil {
			return sent, err
		}
	}
	n, err := in.Read(p)
	return b.pass(ctl, p[:n], err)
}

// last sends the last bytes of a stream, as many as p holds, and answers how many it sent.
func (b stored) last(ctl *http.ResponseController, in io.Reader, p []byte) (int64, error) {
	n, err := io.ReadFull(in, p)
	if err == nil {
		err = atEnd(in)
	}
	if errors.Is(err, blobs.ErrCorrupt) {
		return 0, err
	}
	return b.pass(ctl, p[:n], err)
}

// pass sends what a read has brought, also if that ended with an error: a client goes on from there.
func (b stored) pass(ctl *http.ResponseController, p []byte, ended error) (int64, error) {
	_ = ctl.SetWriteDeadline(time.Now().Add(b.IdleTimeout)) // the store may have taken its time
	sent, err := b.w.Write(p)
	if err != nil {
		return int64(sent), err
	}
	return int64(sent), ended
}

// atEnd hears what a store that keeps checksums says once all was read.
func atEnd(in io.Reader) error {
	var probe [1]byte
	if _, err := in.Read(probe[:]); errors.Is(err, blobs.ErrCorrupt) {
		return err
	}
	return nil
}

// cut names who ended a stream early: the client, or the store.
func (b stored) cut(err error) error {
	if errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		if b.r.Context().Err() == nil {
			return fmt.Errorf("read blob: %w", err)
		}
	}
	return clientGone(err)
}

// readSome reads until there is at least a byte.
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
