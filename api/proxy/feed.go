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
	// resumes is how often in a row an upstream that breaks off is asked for the rest: at once, then after 1, 2 and 4 s.
	resumes = 4
	// A node that lends nothing is asked again after firstAsk, and then less and less often.
	firstAsk, lastAsk = 2 * time.Millisecond, 500 * time.Millisecond
)

// leg says where the next bytes of a layer come from. At most one field is set; with none that is not decided yet.
//
//	undecided ──► node ⇄ node ──► upstream ──► row
//	    └───────────┴────────────────┴───────► row or err
type leg struct {
	// node holds the lock. With upstream, this job does.
	node     string
	upstream bool
	// row is the layer in the store.
	row *metav1.Blob
	// err is why no more bytes come.
	err error
}

// course is the leg that a download is on. The zero value is ready.
type course struct {
	mu  sync.Mutex // guards what follows
	leg leg
	// changed is closed at the next change; nil while nobody waits.
	changed chan struct{}
}

func (c *course) set(l leg) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed != nil && (l.node == "" || l.node != c.leg.node) {
		close(c.changed)
		c.changed = nil
	}
	c.leg = l
}

func (c *course) now() leg {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leg
}

func (c *course) watch() (leg, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.leg, c.changed
}

// feed is a layer from an offset to its end, over whatever legs its download takes. Not safe for concurrent use.
type feed struct {
	*download
	ctx context.Context // of the stream, as that of blobs.Store.Open is
	// at is the offset of the next byte.
	at int64
	// piece is what is left of a node's answer, in the stream of the upstream or the store.
	piece []byte
	in    io.ReadCloser
	// fromUpstream says what in is; broken counts how often that has failed since its last byte.
	fromUpstream bool
	broken       int
}

func (dl *download) feed(ctx context.Context, offset, _ int64) (io.ReadCloser, error) {
	return &feed{download: dl, ctx: ctx, at: offset}, nil
}

// Read implements io.Reader.
func (f *feed) Read(p []byte) (n int, err error) {
	if f.at == f.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), f.size-f.at)]
	for n == 0 && err == nil && len(p) > 0 {
		switch {
		case len(f.piece) > 0:
			n = copy(p, f.piece)
			f.piece = f.piece[n:]
		case f.in == nil:
			err = f.find()
		case f.fromUpstream:
			n, err = f.receive(p)
		default:
			n, err = f.in.Read(p)
		}
	}
	f.at += int64(n)
	return n, err
}

// find gets a piece or opens a stream.
func (f *feed) find() (err error) {
	for pause := firstAsk; ; pause = min(2*pause, lastAsk) {
		now, changed := f.course.watch()
		switch {
		case now.err != nil:
			return now.err
		case now.row != nil:
			f.fromUpstream = false
			f.in, err = f.stored(f.ctx, now.row, f.at, f.size-f.at)
			return err
		case now.upstream:
			return f.request()
		case now.node != "":
			// Whatever keeps the node from answering, it does so soon or loses the lock.
			if piece, err := f.cfg.Cache.Borrow(f.ctx, now.node, f.lock, f.at); err == nil && len(piece) > 0 {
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

// request asks the upstream for the rest.
func (f *feed) request() error {
	in, size, err := f.client.OpenBlob(f.ctx, f.from.Upstream, godigest.Digest(f.digest.String()), f.at)
	if err != nil {
		return f.broke(err)
	}
	f.in, f.fromUpstream = in, true
	if size >= 0 && size != f.size {
		return f.broke(fmt.Errorf("%w: %s has %d bytes by HEAD, and %d by GET", remote.ErrCorrupt, f.digest, f.size, size))
	}
	return nil
}

func (f *feed) receive(p []byte) (int, error) {
	n, err := f.in.Read(p)
	if n > 0 {
		f.broken = 0
		f.blobCount.fetched.Add(uint64(n))
	}
	switch {
	case err == nil || errors.Is(err, io.EOF) && f.at+int64(n) == f.size:
		return n, nil
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("%w: %s ends after %d of its %d bytes", remote.ErrUnavailable, f.digest, f.at+int64(n), f.size)
	}
	return n, f.broke(err)
}

// broke answers nil when the upstream is to be asked again, or else ends the download for all of its feeds.
func (f *feed) broke(err error) error {
	_ = f.Close() // only read
	if f.broken++; errors.Is(err, remote.ErrUnavailable) && f.broken <= resumes && sleep(f.ctx, time.Duration(1<<f.broken/4)*time.Second) {
		return nil
	}
	if f.ctx.Err() != nil {
		return context.Cause(f.ctx)
	}
	err = f.asked(f.ctx, metav1.Noun_NOUN_BLOB, "blob "+f.digest.String(), err)
	f.course.set(leg{err: err})
	return err
}

// Close implements io.Closer.
func (f *feed) Close() (err error) {
	if f.in != nil {
		err = f.in.Close()
	}
	f.in = nil
	return err
}
