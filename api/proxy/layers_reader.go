package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxResumes limits consecutive attempts to resume a broken download: at once, then after 1, 2 and 4 seconds.
	maxResumes = 4
	// A node that has no bytes to share yet is polled with exponential backoff between these intervals.
	minPeerPoll, maxPeerPoll = 2 * time.Millisecond, 500 * time.Millisecond
)

// layerSource says where a layer's next bytes come from. At most one field other than saved is set; none means undecided.
//
//	undecided ──► node ⇄ node ──► upstream ──► row
//	    └───────────┴────────────────┴───────► row or err
type layerSource struct {
	// node is the node that holds the lock. upstream is true if this job holds it.
	node     string
	upstream bool
	// saved accompanies upstream. It is the number of bytes that earlier downloads have stored in an unfinished upload.
	saved int64
	// row locates the layer in the store.
	row *metav1.Blob
	// err is the error that ended the download.
	err error
}

// sourceState holds a download's current layerSource and signals changes. The zero value is ready to use.
type sourceState struct {
	mu      sync.Mutex // guards the fields below
	current layerSource
	// changed is closed at the next change. It is nil while there are no watchers.
	changed chan struct{}
}

func (s *sourceState) set(next layerSource) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil && (next.node == "" || next.node != s.current.node) {
		close(s.changed)
		s.changed = nil
	}
	s.current = next
}

func (s *sourceState) get() layerSource {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

func (s *sourceState) watch() (layerSource, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.current, s.changed
}

// layerReader reads a layer from an offset to its end, following the download's changes of source. It is not safe for
// concurrent use.
type layerReader struct {
	*download
	ctx context.Context // lifetime of the stream, as in blobs.Store.Open
	// offset is the position of the next byte.
	offset int64
	// piece holds unread bytes from another node. in is the open stream from the upstream or the store.
	piece []byte
	in    io.ReadCloser
	// fromUpstream is true if in reads the upstream. retries counts its failures since the last received byte.
	fromUpstream bool
	retries      int
	// fillsArrival is true if the reader supplies the arrival.
	fillsArrival bool
}

func (dl *download) newReader(ctx context.Context, offset, _ int64) (io.ReadCloser, error) {
	return &layerReader{download: dl, ctx: ctx, offset: offset}, nil
}

func (dl *download) newArrivalReader(ctx context.Context, offset, _ int64) (io.ReadCloser, error) {
	return &layerReader{download: dl, ctx: ctx, offset: offset, fillsArrival: true}, nil
}

// errResumed ends an arrival that would download saved bytes again. Its clients wait for the stored layer instead.
var errResumed = errors.New("the download continues after the bytes that are in the store")

// Read implements io.Reader.
func (r *layerReader) Read(p []byte) (n int, err error) {
	if r.offset == r.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), r.size-r.offset)]
	for n == 0 && err == nil && len(p) > 0 {
		switch {
		case len(r.piece) > 0:
			n = copy(p, r.piece)
			r.piece = r.piece[n:]
		case r.in == nil:
			err = r.advance()
		case r.fromUpstream:
			n, err = r.receive(p)
		default:
			n, err = r.in.Read(p)
		}
	}
	r.offset += int64(n)
	if n > 0 {
		r.markStarted()
	}
	return n, err
}

// advance gets a piece from another node or opens a stream.
func (r *layerReader) advance() (err error) {
	for pause := minPeerPoll; ; pause = min(2*pause, maxPeerPoll) {
		source, changed := r.source.watch()
		switch {
		case source.err != nil:
			return source.err
		case source.row != nil:
			r.fromUpstream = false
			r.in, err = r.openStored(r.ctx, source.row, r.offset, r.size-r.offset)
			return err
		case source.upstream && r.fillsArrival && r.offset < source.saved:
			return errResumed
		case source.upstream:
			return r.openUpstream()
		case source.node != "":
			// Errors are ignored: the node either responds soon or loses the lock.
			if piece, err := r.cfg.Cache.Borrow(r.ctx, source.node, r.lock, r.offset); err == nil && len(piece) > 0 {
				r.piece = piece
				return nil
			}
		}
		select {
		case <-changed:
		case <-time.After(pause):
		case <-r.ctx.Done():
			return context.Cause(r.ctx)
		}
	}
}

// openUpstream requests the rest of the layer from the upstream.
func (r *layerReader) openUpstream() error {
	in, size, err := r.client.OpenBlob(r.ctx, r.from.Upstream, godigest.Digest(r.digest.String()), r.offset)
	if err != nil {
		return r.retryOrFail(err)
	}
	r.in, r.fromUpstream = in, true
	if size >= 0 && size != r.size {
		return r.retryOrFail(fmt.Errorf("%w: %s has %d bytes by HEAD, and %d by GET", remote.ErrCorrupt, r.digest, r.size, size))
	}
	return nil
}

func (r *layerReader) receive(p []byte) (int, error) {
	n, err := r.in.Read(p)
	if n > 0 {
		r.retries = 0
		r.blobCount.fetched.Add(uint64(n))
	}
	switch {
	case err == nil || (errors.Is(err, io.EOF) && r.offset+int64(n) == r.size):
		return n, nil
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("%w: %s ends after %d of its %d bytes", remote.ErrUnavailable, r.digest, r.offset+int64(n), r.size)
	}
	return n, r.retryOrFail(err)
}

// retryOrFail returns nil if the upstream request should be retried. Otherwise it fails the download for all its readers.
func (r *layerReader) retryOrFail(err error) error {
	_ = r.Close() // read-only
	r.retries++
	if errors.Is(err, remote.ErrUnavailable) && r.retries <= maxResumes && sleep(r.ctx, time.Duration(1<<r.retries/4)*time.Second) {
		return nil
	}
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	failure := r.upstreamError(r.ctx, metav1.Noun_NOUN_BLOB, "blob "+r.digest.String(), err)
	r.source.set(layerSource{err: failure})
	if errors.Is(err, remote.ErrCorrupt) {
		return corruptError{failure}
	}
	return failure
}

// corruptError also matches blobs.ErrCorrupt, so that the push discards the bytes that it has saved.
type corruptError struct{ error }

func (e corruptError) Unwrap() []error { return []error{e.error, blobs.ErrCorrupt} }

// Close implements io.Closer.
func (r *layerReader) Close() (err error) {
	if r.in != nil {
		err = r.in.Close()
	}
	r.in = nil
	return err
}
