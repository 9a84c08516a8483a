package proxy

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"
)

const (
	// maxFollowers limits the clients of a relay. followerQueue is the number of reads by which one may lag.
	maxFollowers, followerQueue = 64, 8
	// joinWait is how long a download waits for the clients of its relay before it begins.
	joinWait = 100 * time.Millisecond
	// A relay waits for its clients for at most relayBurst at a time, and in all for as long as the layer would take at
	// minRelayRate bytes per second. It drops a client that needs more.
	relayBurst   = 10 * time.Second
	minRelayRate = 16 << 20
)

// relay passes a large layer that has no arrival to the clients that requested all of it before its download began. It uses no
// disk, and little memory. The zero value is ready to use.
type relay struct {
	mu        sync.Mutex // guards the fields below
	followers []*follower
	begun     bool
}

// follower receives the bytes of a relay from the start of the layer. It is not safe for concurrent use.
type follower struct {
	// pieces is closed when the relay ends or drops the follower. left is closed when the client's request has ended.
	pieces chan []byte
	left   <-chan struct{}
	// unread is the rest of the last piece, and offset is its position in the layer.
	unread []byte
	offset int64
}

// follow adds a follower until ctx is done. It returns nil if the download has begun, or has too many.
func (r *relay) follow(ctx context.Context) *follower {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.begun || len(r.followers) == maxFollowers {
		return nil
	}
	f := &follower{pieces: make(chan []byte, followerQueue), left: ctx.Done()}
	r.followers = append(r.followers, f)
	return f
}

// begin returns a reader that passes the bytes of in to the followers. in starts at offset, and is useless to them unless that
// is 0. Only the first call has followers. The caller must close the result, which closes in.
func (r *relay) begin(ctx context.Context, in io.ReadCloser, offset int64) io.ReadCloser {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := &relayReader{ReadCloser: in, ctx: ctx, followers: r.followers, credit: relayBurst}
	r.followers, r.begun = nil, true
	if offset > 0 {
		out.dropAll()
	}
	return out
}

// relayReader is the stream that relay.begin returns.
type relayReader struct {
	io.ReadCloser
	ctx       context.Context // lifetime of the stream
	followers []*follower
	// credit is how long the reader may still wait for its followers.
	credit time.Duration
}

// Read implements io.Reader.
func (r *relayReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if n == 0 || len(r.followers) == 0 {
		return n, err
	}
	r.credit = min(r.credit+time.Duration(n)*time.Second/minRelayRate, relayBurst)
	piece, kept := bytes.Clone(p[:n]), r.followers[:0]
	for _, f := range r.followers {
		if r.send(f, piece) {
			kept = append(kept, f)
		} else {
			close(f.pieces)
		}
	}
	r.followers = kept
	return n, err
}

// send queues a piece for a follower, and reports whether it succeeded in time.
func (r *relayReader) send(f *follower, piece []byte) bool {
	select {
	case f.pieces <- piece:
		return true
	default:
	}
	defer func(began time.Time) { r.credit = max(r.credit-time.Since(began), 0) }(time.Now())
	select {
	case f.pieces <- piece:
		return true
	case <-time.After(r.credit):
	case <-f.left:
	case <-r.ctx.Done():
	}
	return false
}

func (r *relayReader) dropAll() {
	for _, f := range r.followers {
		close(f.pieces)
	}
	r.followers = nil
}

// Close implements io.Closer.
func (r *relayReader) Close() error {
	r.dropAll()
	return r.ReadCloser.Close()
}

// followerReader reads a layer from a relay for as long as that supplies it, and the rest from the store. Its caller must verify
// the digest.
type followerReader struct {
	*follower
	dl  *download
	ctx context.Context // lifetime of the stream, as in blobs.Store.Open
	// stored is nil until the relay has ended.
	stored io.ReadCloser
}

// Read implements io.Reader.
func (r *followerReader) Read(p []byte) (n int, err error) {
	if len(r.unread) == 0 && r.stored == nil {
		select {
		case r.unread = <-r.pieces:
		case <-r.dl.ended: // another node may have downloaded the layer
		case <-r.ctx.Done():
		}
		if len(r.unread) == 0 {
			if r.stored, err = r.dl.openWhenStored(r.ctx, r.offset, r.dl.size-r.offset); err != nil {
				return 0, err
			}
		}
	}
	if r.stored != nil {
		n, err = r.stored.Read(p)
	} else {
		n = copy(p, r.unread)
		r.unread = r.unread[n:]
	}
	r.offset += int64(n)
	return n, err
}

// Close implements io.Closer.
func (r *followerReader) Close() error {
	if r.stored == nil {
		return nil
	}
	return r.stored.Close()
}
