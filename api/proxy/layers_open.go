package proxy

import (
	"context"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// A client's read waits briefly for its first bytes, so that an early failure becomes an error status and not an aborted
// response. After that the response header must be sent, because containerd waits only 30 seconds for it.
const (
	// openWait is that wait, counted from the first bytes of the download.
	openWait = 500 * time.Millisecond
	// startWait limits the wait for the first bytes of the download. It outlasts the retries of a failed request.
	startWait = 15 * time.Second
)

// open opens a range of the layer for a client. If the range has not arrived, the returned reader waits for it.
func (dl *download) open(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	var f *follower
	if dl.relay != nil && length == dl.size { // the cache's reader verifies only whole layers (PROXY-3)
		f = dl.relay.follow(ctx)
	}
	select {
	case <-dl.started:
	case <-dl.ended:
	case <-time.After(startWait):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	attempt, cancel := context.WithCancel(ctx) // after a success, it ends with ctx
	timeout := time.AfterFunc(openWait, cancel)
	in, err := dl.openArrived(attempt, f, offset, length)
	if timeout.Stop() {
		return in, err
	}
	if err == nil {
		_ = in.Close() // read-only
	}
	return &pendingRange{open: func() (io.ReadCloser, error) { return dl.openArrived(ctx, f, offset, length) }}, nil
}

// openArrived waits for the first bytes of a range. Clients never read the upstream: if neither the arrival nor f can serve them,
// they wait for the stored layer. f may be nil.
func (dl *download) openArrived(ctx context.Context, f *follower, offset, length int64) (io.ReadCloser, error) {
	return dl.arrival.Open(ctx, dl.layer(func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
		if f != nil && f.offset == offset { // an attempt that timed out may have consumed bytes
			return &followerReader{follower: f, dl: dl, ctx: ctx}, nil
		}
		return dl.openAfterEnd(ctx, offset, length)
	}), offset, length)
}

// openAfterEnd is like openWhenStored. If the layer was only passed through and its temporary copy is gone, it downloads the layer
// again, once.
func (dl *download) openAfterEnd(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	in, err := dl.openWhenStored(ctx, offset, length)
	if err == nil || ctx.Err() != nil || !dl.passedThrough {
		return in, err
	}
	next, err := dl.readableDownload(ctx, dl.from, dl.digest)
	if err != nil {
		return nil, err
	}
	if next.arrival == nil { // the layer was stored meanwhile
		return next.openWhenStored(ctx, offset, length)
	}
	return next.arrival.Open(ctx, next.layer(next.openWhenStored), offset, length)
}

// openWhenStored waits for the job to finish, and opens a range in the store.
func (dl *download) openWhenStored(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	select {
	case <-dl.ended:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	last := dl.source.get()
	if last.row == nil {
		return nil, last.err
	}
	return dl.openStored(ctx, last.row, offset, length)
}

// pendingRange is a blobs.Checked that opens its range at the first read.
type pendingRange struct {
	// open returns a blobs.Checked.
	open func() (io.ReadCloser, error)
	in   blobs.Checked
	err  error
}

// Ready implements blobs.Checked.
func (r *pendingRange) Ready() error {
	if r.in == nil && r.err == nil {
		var in io.ReadCloser
		in, r.err = r.open()
		if r.err == nil {
			r.in = in.(blobs.Checked)
		}
	}
	if r.err != nil {
		return r.err
	}
	return r.in.Ready()
}

// Read implements io.Reader.
func (r *pendingRange) Read(p []byte) (int, error) {
	if err := r.Ready(); err != nil {
		return 0, err
	}
	return r.in.Read(p)
}

// Send implements blobs.Checked.
func (r *pendingRange) Send(w io.Writer) (int, error) {
	if r.in == nil {
		return 0, nil
	}
	return r.in.Send(w)
}

// Close implements io.Closer.
func (r *pendingRange) Close() error {
	if r.in == nil {
		return nil
	}
	return r.in.Close()
}
