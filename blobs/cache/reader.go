package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// reader is one stream: from a file for as long as that works, and from there on from the source (CACHE-1). Not safe for concurrent use.
type reader struct {
	c     *Cache
	ctx   context.Context // of the stream, as that of blobs.Store.Open is
	layer blobs.Layer
	// first and at are the offsets of the first and the next byte to fetch, end that after the last. whole says that all of the layer is read.
	first, at, end int64
	whole          bool

	// ready are bytes that were fetched and may be given; err comes after them.
	ready []byte
	err   error

	// file is nil once the reader has left it; state is that of the hash at at, as the file has told it.
	file  *file
	state []byte
	// following is the pace of the file, waits for its fill included.
	following pace

	// in is the source, buffer what it is read into, and sum the hash of a whole layer so far.
	in     io.ReadCloser
	buffer *block
	sum    *sum
}

var _ blobs.Checked = (*reader)(nil)

func (c *Cache) newReader(ctx context.Context, layer blobs.Layer, offset, length int64) (*reader, error) {
	if err := godigest.Digest(layer.Digest).Validate(); err != nil {
		return nil, fmt.Errorf("open %q: %w", layer.Digest, err)
	}
	if offset < 0 || length < 0 || length > layer.Size-offset {
		return nil, fmt.Errorf("open %s: %d bytes from %d are outside its %d", layer.Digest, length, offset, layer.Size)
	}
	return &reader{c: c, ctx: ctx, layer: layer, first: offset, at: offset, end: offset + length, whole: length == layer.Size}, nil
}

// begin answers the reader when its first bytes are there.
func (r *reader) begin() (io.ReadCloser, error) {
	if err := r.Ready(); err != nil && r.first < r.end {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Ready implements blobs.Checked.
func (r *reader) Ready() error {
	for len(r.ready) == 0 && r.err == nil {
		switch {
		case r.at == r.end:
			r.err = io.EOF
		case r.file != nil:
			r.ready, r.err = r.fromFile()
		default:
			r.ready, r.err = r.fromSource()
		}
		r.at += int64(len(r.ready))
	}
	if len(r.ready) > 0 {
		return nil
	}
	return r.err
}

// fromFile answers the next bytes, or none when it has left the file.
func (r *reader) fromFile() ([]byte, error) {
	bytes, state, err := r.nextBlock()
	if r.ctx.Err() != nil {
		return nil, context.Cause(r.ctx)
	}
	if err != nil && r.file.arrival && !r.whole && r.at > r.first { // CACHE-8: nothing can vouch for the bytes that it has given
		return nil, fmt.Errorf("read %s: %w: %w", r.layer.Digest, blobs.ErrUnavailable, err)
	}
	if err != nil {
		r.c.cfg.Log.DebugContext(r.ctx, "serving a layer from the store instead of the cache", "digest", r.layer.Digest, "offset", r.at, "why", err)
		r.c.locked(func() { r.c.figures.Fallbacks++ })
		r.file.close()
		r.file = nil
		return nil, nil
	}
	bytes = bytes[r.at%blockSize:]
	bytes = bytes[:min(int64(len(bytes)), r.end-r.at)]
	r.state = append(r.state[:0], state...)
	r.c.locked(func() { r.c.figures.Served += uint64(len(bytes)) })
	return bytes, nil
}

// nextBlock reads the block of the next byte.
func (r *reader) nextBlock() (bytes, state []byte, err error) {
	i, began := r.at/blockSize, time.Now()
	if r.file.arrival && i == (r.end-1)/blockSize { // CACHE-8
		if err := r.file.await(r.ctx, r.file.blocks()-1); err != nil {
			return nil, nil, err
		}
	}
	if bytes, state, err = r.file.read(r.ctx, i); err == nil && !r.file.arrival {
		err = r.following.note(began, len(bytes), crawl)
	}
	return bytes, state, err
}

// fromSource answers the next bytes, also those that came before an error: a client goes on from there.
func (r *reader) fromSource() (_ []byte, err error) {
	if r.in == nil {
		if r.whole {
			if r.sum, err = newSum(r.layer.Digest, r.state); err != nil {
				return nil, err
			}
		}
		in, err := r.layer.Open(r.ctx, r.at, r.end-r.at)
		if err != nil {
			return nil, err
		}
		r.in, r.buffer = in, r.c.buffers.Get().(*block)
	}
	left := r.end - r.at
	p, least := r.buffer[:min(blockSize, left)], 1
	if left <= blockSize {
		least = len(p)
	}
	n, err := io.ReadAtLeast(r.in, p, least)
	if r.whole {
		_, _ = r.sum.Write(p[:n])               // a hash takes all
		if int64(n) == left && !r.sum.right() { // CACHE-3
			err = fmt.Errorf("read %s: the content does not match the digest: %w", r.layer.Digest, blobs.ErrCorrupt)
		}
	}
	switch {
	case errors.Is(err, blobs.ErrCorrupt):
		return nil, err
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	}
	return p[:n], err
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if err := r.Ready(); err != nil {
		return 0, err
	}
	n := copy(p, r.ready)
	r.ready = r.ready[n:]
	return n, nil
}

// Send implements blobs.Checked.
func (r *reader) Send(w io.Writer) (int, error) {
	n, err := w.Write(r.ready)
	r.ready = r.ready[n:]
	return n, err
}

// Close implements io.Closer.
func (r *reader) Close() (err error) {
	if r.file != nil {
		r.file.close()
	}
	if r.in != nil {
		err = r.in.Close()
		r.c.buffers.Put(r.buffer)
	}
	r.file, r.in, r.ready, r.err = nil, nil, nil, os.ErrClosed
	return err
}
