package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxResumes limits consecutive attempts to resume a broken download: at once, then after 1, 2 and 4 seconds.
	maxResumes = 4
	// A node that has no bytes to share yet is polled with exponential backoff between these intervals.
	minPeerPoll, maxPeerPoll = 2 * time.Millisecond, 500 * time.Millisecond
)

// layerSource says where a layer's next bytes come from. At most one field is set; none means undecided.
//
//	undecided ──► node ⇄ node ──► upstream ──► row
//	    └───────────┴────────────────┴───────► row or err
type layerSource struct {
	// node is the node that holds the lock. upstream is true if this job holds it.
	node     string
	upstream bool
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

func (c *sourceState) set(l layerSource) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed != nil && (l.node == "" || l.node != c.current.node) {
		close(c.changed)
		c.changed = nil
	}
	c.current = l
}

func (c *sourceState) get() layerSource {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}

func (c *sourceState) watch() (layerSource, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.current, c.changed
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
}

func (dl *download) newReader(ctx context.Context, offset, _ int64) (io.ReadCloser, error) {
	return &layerReader{download: dl, ctx: ctx, offset: offset}, nil
}

// Read implements io.Reader.
func (f *layerReader) Read(p []byte) (n int, err error) {
	if f.offset == f.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), f.size-f.offset)]
	for n == 0 && err == nil && len(p) > 0 {
		switch {
		case len(f.piece) > 0:
			n = copy(p, f.piece)
			f.piece = f.piece[n:]
		case f.in == nil:
			err = f.advance()
		case f.fromUpstream:
			n, err = f.receive(p)
		default:
			n, err = f.in.Read(p)
		}
	}
	f.offset += int64(n)
	return n, err
}

// advance gets a piece from another node or opens a stream.
func (f *layerReader) advance() (err error) {
	for pause := minPeerPoll; ; pause = min(2*pause, maxPeerPoll) {
		now, changed := f.source.watch()
		switch {
		case now.err != nil:
			return now.err
		case now.row != nil:
			f.fromUpstream = false
			f.in, err = f.openStored(f.ctx, now.row, f.offset, f.size-f.offset)
			return err
		case now.upstream:
			return f.openUpstream()
		case now.node != "":
			// Errors are ignored: the node either responds soon or loses the lock.
			if piece, err := f.cfg.Cache.Borrow(f.ctx, now.node, f.lock, f.offset); err == nil && len(piece) > 0 {
				f.piece = piece
				return nil
			}
		}
		select {
		case <-changed:
		case <-time.After(pause):
		case <-f.ctx.Done():
			return context.Cause(f.ctx)
		}
	}
}

// openUpstream requests the rest of the layer from the upstream.
func (f *layerReader) openUpstream() error {
	in, size, err := f.client.OpenBlob(f.ctx, f.from.Upstream, godigest.Digest(f.digest.String()), f.offset)
	if err != nil {
		return f.retryOrFail(err)
	}
	f.in, f.fromUpstream = in, true
	if size >= 0 && size != f.size {
		return f.retryOrFail(fmt.Errorf("%w: %s has %d bytes by HEAD, and %d by GET", remote.ErrCorrupt, f.digest, f.size, size))
	}
	return nil
}

func (f *layerReader) receive(p []byte) (int, error) {
	n, err := f.in.Read(p)
	if n > 0 {
		f.retries = 0
		f.blobCount.fetched.Add(uint64(n))
	}
	switch {
	case err == nil || errors.Is(err, io.EOF) && f.offset+int64(n) == f.size:
		return n, nil
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("%w: %s ends after %d of its %d bytes", remote.ErrUnavailable, f.digest, f.offset+int64(n), f.size)
	}
	return n, f.retryOrFail(err)
}

// retryOrFail returns nil if the upstream request should be retried. Otherwise it fails the download for all its readers.
func (f *layerReader) retryOrFail(err error) error {
	_ = f.Close() // read-only
	if f.retries++; errors.Is(err, remote.ErrUnavailable) && f.retries <= maxResumes && sleep(f.ctx, time.Duration(1<<f.retries/4)*time.Second) {
		return nil
	}
	if f.ctx.Err() != nil {
		return context.Cause(f.ctx)
	}
	err = f.upstreamError(f.ctx, metav1.Noun_NOUN_BLOB, "blob "+f.digest.String(), err)
	f.source.set(layerSource{err: err})
	return err
}

// Close implements io.Closer.
func (f *layerReader) Close() (err error) {
	if f.in != nil {
		err = f.in.Close()
	}
	f.in = nil
	return err
}
