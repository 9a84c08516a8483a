package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/tracker"
)

// maxTransfers limits the completed layers that an agent relays, and thereby the memory for their signatures.
const maxTransfers = 1024

var errAbandoned = errors.New("the pull was canceled")

// transfer is the download of one layer, and afterwards the data that is needed to relay the layer from the cache. The download
// runs while it has local readers.
type transfer struct {
	a      *Agent
	layer  grant.Layer
	ticket string
	window *window
	// signatures holds the signature of each chunk that the window has had. It is nil if the layer is not being cached from its
	// start, so that it can be relayed only from the window and the spool.
	signatures []byte
	spool      spool
	// closed is closed when the last local reader leaves.
	closed chan struct{}
	// announceNow triggers an announcement.
	announceNow chan struct{}
	stripes     [grant.Stripes]stripe

	// Agent.mu guards the fields below. finished is zero until the download has succeeded and its readers have left.
	readers  int
	finished time.Time
}

// source returns the layer of a ticket as the cache's source.
func (a *Agent) source(layer grant.Layer, ticket string) blobs.Layer {
	return blobs.Layer{
		Digest: layer.Digest,
		Size:   layer.Size,
		Open: func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
			return a.openReader(ctx, layer, ticket, offset, length)
		},
	}
}

// openReader returns a reader of the layer's download, and starts the download if there is none.
func (a *Agent) openReader(ctx context.Context, layer grant.Layer, ticket string, offset, length int64) (io.ReadCloser, error) {
	first := offset / layer.ChunkSize()
	a.mu.Lock()
	defer a.mu.Unlock()
	t, err := a.awaitTurn(ctx, layer)
	if err != nil {
		return nil, err
	}
	isNew := t == nil
	if isNew {
		t = &transfer{
			a:           a,
			layer:       layer,
			ticket:      ticket,
			window:      newWindow(layer, first),
			closed:      make(chan struct{}),
			announceNow: make(chan struct{}, 1),
		}
		if cached, _ := a.cache.Has(layer.Digest); cached && first == 0 {
			t.signatures = make([]byte, layer.Chunks()*grant.SignatureSize)
		}
		for i := range t.stripes {
			t.stripes[i].assigned = make(chan struct{}, 1)
		}
	}
	c := t.window.addCursor(first, true)
	if c == nil {
		return nil, fmt.Errorf("%w: another download of %s has failed or has passed that position", blobs.ErrUnavailable, layer.Digest)
	}
	t.readers++
	if isNew {
		a.transfers[layer] = t
		a.downloads++
		a.started <- t
	}
	return &reader{t: t, ctx: ctx, cursor: c, pos: offset, end: offset + length}, nil
}

// awaitTurn returns the running download of a layer, or nil once a new download may start. The caller must hold a.mu, which is
// released during the wait.
func (a *Agent) awaitTurn(ctx context.Context, layer grant.Layer) (*transfer, error) {
	ctx, cancel := context.WithTimeout(ctx, firstByteTimeout)
	defer cancel()
	for {
		switch t := a.transfers[layer]; {
		case t != nil && t.readers > 0:
			return t, nil
		case !a.running:
			return nil, fmt.Errorf("%w: the agent is stopping", blobs.ErrUnavailable)
		case a.downloads < maxDownloads:
			return nil, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%w: the agent is downloading %d layers already", blobs.ErrUnavailable, maxDownloads)
		}
		freed := a.freed
		a.mu.Unlock()
		Sleep(ctx, firstByteTimeout, freed)
		a.mu.Lock()
	}
}

// run downloads both stripes and announces the progress. It returns when the local readers have left.
func (t *transfer) run(ctx context.Context) {
	downloadCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var group sync.WaitGroup
	t.openSpool()
	defer t.spool.release()
	group.Go(func() {
		if err := t.downloadBoth(downloadCtx); err != nil {
			cancel(err)
			return
		}
		for stripe := range t.stripes {
			group.Go(func() {
				if err := t.download(downloadCtx, stripe); err != nil {
					cancel(err)
				}
			})
		}
	})
	group.Go(func() { t.announceUntilDone(downloadCtx) })
	select {
	case <-t.closed:
	case <-downloadCtx.Done():
	}
	cancel(errAbandoned)
	group.Wait()
	t.window.update(func() { t.window.err = context.Cause(downloadCtx) })
	select {
	case <-t.closed:
	case <-ctx.Done():
	}
	holds := t.finish()
	t.announceEnd(ctx, holds)
	if holds {
		t.a.recordUse(t.layer, t.ticket)
	}
}

// finish releases the window. It reports whether the agent continues to relay the layer from its cache.
func (t *transfer) finish() (holds bool) {
	_, complete := t.a.cache.Has(t.layer.Digest)
	holds = complete && t.signatures != nil && t.isComplete()
	if holds {
		t.window.update(func() { t.window.frames = nil })
	}
	t.a.locked(func() {
		close(t.a.freed)
		t.a.downloads, t.a.freed = t.a.downloads-1, make(chan struct{})
		holds = holds && len(t.a.transfers) <= maxTransfers
		if holds {
			t.finished = time.Now()
		} else if t.a.transfers[t.layer] == t {
			delete(t.a.transfers, t.layer) // connected children keep reading the window
		}
	})
	return holds
}

// nextChunk returns the first chunk that has not arrived.
func (t *transfer) nextChunk() int64 { return min(t.window.nextOf(0), t.window.nextOf(1)) }

func (t *transfer) isComplete() bool { return t.nextChunk() >= t.layer.Chunks() }

// forgetTransfers stops relaying the layers that the tracker no longer offers or the cache has evicted.
func (a *Agent) forgetTransfers() {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.transfers, func(layer grant.Layer, t *transfer) bool {
		cached, _ := a.cache.Has(layer.Digest)
		return !t.finished.IsZero() && (!cached || time.Since(t.finished) > tracker.HolderLifetime+grant.ShortLifetime)
	})
}

// reader reads a range of a download in order. It is not safe for concurrent use.
type reader struct {
	t   *transfer
	ctx context.Context // the context passed to Open
	// cursor is nil after Close.
	cursor   *cursor
	pos, end int64
}

func (r *reader) Read(p []byte) (int, error) {
	if r.pos == r.end {
		return 0, io.EOF
	}
	size := r.t.layer.ChunkSize()
	frame, err := r.t.window.get(r.ctx, r.cursor, r.pos/size, nil)
	if err != nil {
		return 0, fmt.Errorf("download %s: %w", r.t.layer.Digest, err)
	}
	n := copy(p[:min(int64(len(p)), r.end-r.pos)], frame.Data()[r.pos%size:])
	r.pos += int64(n)
	return n, nil
}

func (r *reader) Close() error {
	if r.cursor == nil {
		return nil
	}
	r.t.window.removeCursor(r.cursor)
	r.cursor = nil
	r.t.a.locked(func() {
		r.t.readers--
		if r.t.readers == 0 {
			close(r.t.closed)
		}
	})
	return nil
}
