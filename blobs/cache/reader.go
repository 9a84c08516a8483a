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

// reader is the stream that Open returns. It reads from the cache file until that fails, and then from the source
// (CACHE-1). It is not safe for concurrent use.
type reader struct {
	c     *Cache
	ctx   context.Context // the context passed to Open
	layer blobs.Layer
	// first, pos and end are the offsets of the first byte, the next byte to fetch and the end of the range. whole is
	// true if the range is the entire layer.
	first, pos, end int64
	whole           bool

	// ready holds fetched bytes that may be delivered. err is returned after them.
	ready []byte
	err   error

	// file is nil after falling back to the source. state is the hash state at pos, as stored in the file.
	file  *file
	state []byte
	// filePace measures the throughput of the file, including waits for its fill.
	filePace pace

	// in is the source and buffer its read buffer. digester is the running hash when reading a whole layer.
	in       io.ReadCloser
	buffer   *block
	digester *digester
}

var _ blobs.Checked = (*reader)(nil)

func (c *Cache) newReader(ctx context.Context, layer blobs.Layer, offset, length int64) (*reader, error) {
	if err := godigest.Digest(layer.Digest).Validate(); err != nil {
		return nil, fmt.Errorf("open %q: %w", layer.Digest, err)
	}
	if offset < 0 || length < 0 || length > layer.Size-offset {
		return nil, fmt.Errorf("open %s: %d bytes from %d are outside its %d", layer.Digest, length, offset, layer.Size)
	}
	return &reader{c: c, ctx: ctx, layer: layer, first: offset, pos: offset, end: offset + length, whole: length == layer.Size}, nil
}

// start waits for the first bytes and returns the reader.
func (r *reader) start() (io.ReadCloser, error) {
	if err := r.Ready(); err != nil && r.first < r.end {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Ready implements blobs.Checked.
func (r *reader) Ready() error {
	for len(r.ready) == 0 && r.err == nil {
		switch {
		case r.pos == r.end:
			r.err = io.EOF
		case r.file != nil:
			r.ready, r.err = r.fromFile()
		default:
			r.ready, r.err = r.fromSource()
		}
		r.pos += int64(len(r.ready))
	}
	if len(r.ready) > 0 {
		return nil
	}
	return r.err
}

// fromFile returns the next bytes from the file. It returns no bytes and no error if it falls back to the source.
func (r *reader) fromFile() ([]byte, error) {
	bytes, state, err := r.nextBlocks()
	if r.ctx.Err() != nil {
		return nil, context.Cause(r.ctx)
	}
	if err != nil && r.file.arrival && !r.whole && r.pos > r.first { // CACHE-8: the bytes already delivered cannot be verified
		return nil, fmt.Errorf("read %s: %w: %w", r.layer.Digest, blobs.ErrUnavailable, err)
	}
	if err != nil {
		r.c.cfg.Log.DebugContext(r.ctx, "serving a layer from the store instead of the cache",
			"digest", r.layer.Digest, "offset", r.pos, "why", err)
		r.c.locked(func() { r.c.stats.Fallbacks++ })
		r.file.close()
		r.file = nil
		return nil, nil
	}
	bytes = bytes[r.pos%blockSize:]
	bytes = bytes[:min(int64(len(bytes)), r.end-r.pos)]
	r.state = append(r.state[:0], state...)
	r.c.locked(func() { r.c.stats.Served += uint64(len(bytes)) })
	return bytes, nil
}

// nextBlocks reads the block that contains the next byte, and possibly later ones.
func (r *reader) nextBlocks() (bytes, state []byte, err error) {
	i, began := r.pos/blockSize, time.Now()
	last, limit := (r.end-1)/blockSize, r.end
	if r.file.arrival && i < last { // CACHE-8: the last block is read separately, after the wait below
		limit = last * blockSize
	}
	if r.file.arrival && i == last {
		if err := r.awaitVerification(); err != nil {
			return nil, nil, err
		}
	}
	if bytes, state, err = r.file.read(r.ctx, i, limit); err == nil && !r.file.arrival {
		err = r.filePace.record(began, len(bytes), slowFillTimeout)
	}
	return bytes, state, err
}

// verificationWait is how long after the start of an Arrival its ranges wait for the digest's verification. After that,
// a client that reads a large layer in parts must not wait for all the other parts.
const verificationWait = 5 * time.Second

// awaitVerification waits until an Arrival is complete, or for the rest of verificationWait. The layer's last block is
// never readable before the verification (CACHE-8).
func (r *reader) awaitVerification() error {
	ctx, cancel := context.WithDeadline(r.ctx, r.file.arrived.Add(verificationWait))
	defer cancel()
	if err := r.file.await(ctx, r.file.blocks()-1); ctx.Err() == nil {
		return err
	}
	return nil
}

// fromSource returns the next bytes from the source. It also returns bytes received before an error, so that a client can
// resume after them.
func (r *reader) fromSource() (_ []byte, err error) {
	if r.in == nil {
		if r.whole {
			if r.digester, err = newDigester(r.layer.Digest, r.state); err != nil {
				return nil, err
			}
		}
		in, err := r.layer.Open(r.ctx, r.pos, r.end-r.pos)
		if err != nil {
			return nil, err
		}
		r.in, r.buffer = in, r.c.buffers.Get().(*block)
	}
	left := r.end - r.pos
	p, least := r.buffer[:min(blockSize, left)], 1
	if left <= blockSize {
		least = len(p)
	}
	n, err := io.ReadAtLeast(r.in, p, least)
	if r.whole {
		_, _ = r.digester.Write(p[:n])                 // hashes never fail
		if int64(n) == left && !r.digester.matches() { // CACHE-3: withhold the last bytes if the digest is wrong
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

// WriteTo implements io.WriterTo, so that io.Copy needs no buffer.
func (r *reader) WriteTo(w io.Writer) (written int64, _ error) {
	for len(r.ready) > 0 || r.pos < r.end {
		if err := r.Ready(); err != nil {
			return written, err
		}
		n, err := r.Send(w)
		written += int64(n)
		if err != nil {
			return written, err
		}
	}
	return written, nil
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
