package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// dirtyBytes is how much all fills together may write before they start writeback. Each fill waits for its previous
// batch, so about twice this amount is dirty. That bounds the delay that the cache adds to an unrelated fsync (CACHE-5).
const dirtyBytes = 8 << 20

// fill downloads one layer to disk. It is owned by Run, not by a request, and continues after its readers have left
// (CACHE-4).
type fill struct {
	c *Cache
	*entry
	layer blobs.Layer
	// victims are the evicted entries whose files must be removed to make room.
	victims []*entry
	// arrival is true for the fill of an Arrival, which uses no peers and whose source is not the store.
	arrival bool

	peers peerReader
	// in is the source, opened once no peer supplies more bytes. offset is the position of the next byte from either.
	in     io.ReadCloser
	offset int64

	out  *os.File
	pace pace
	// flushed is the file offset up to which writeback has been started.
	flushed int64
}

func (f *fill) run(ctx context.Context) {
	c := f.c
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.locked(func() {
		if f.stop = cancel; f.dropped {
			cancel()
		}
	})
	err := f.write(ctx)
	notCanceled := ctx.Err() == nil
	if f.out != nil {
		c.disk.close(f.out)
	}
	c.locked(func() {
		f.stop = nil
		c.stats.Fills--
		if err != nil {
			c.drop(f.entry, &c.stats.FailedFills)
		}
	})
	if f.in != nil {
		_ = f.in.Close() // read-only
	}
	if err != nil && notCanceled { // debug level, because readers report the errors that affect them
		c.cfg.Log.DebugContext(ctx, "layer is not cached", "digest", f.digest, "error", err)
	}
}

func (f *fill) write(ctx context.Context) error {
	if err := f.prepare(ctx); err != nil {
		return err
	}
	hasher, err := newDigester(f.digest, nil)
	if err != nil {
		return err
	}
	began := time.Now()
	if !f.arrival {
		f.peers = f.c.newPeerReader(f.layout)
	}
	b := new(block) // not pooled, because a hung write would keep using it
	for i := range f.blocks() {
		bytes := b[:f.bytesOf(i)]
		if err := f.fetch(ctx, bytes); err != nil {
			return err
		}
		_, _ = hasher.Write(bytes) // hashes never fail
		last := i == f.blocks()-1
		if last && !hasher.matches() { // CACHE-2: write the last block only if the digest matches
			f.peers.reportCorrupt(ctx)
			return fmt.Errorf("fill %s: %w", f.digest, blobs.ErrCorrupt)
		}
		sealed, err := f.seal(i, b, hasher.Hash)
		if err != nil {
			return err
		}
		if err := f.writeBlock(ctx, i, sealed, last || f.peers.supplier == "" || time.Since(began) >= holdBack); err != nil {
			return err
		}
	}
	return f.flush(f.length(), true)
}

// prepare frees space and creates the file.
func (f *fill) prepare(ctx context.Context) (err error) {
	c := f.c
	for _, victim := range f.victims {
		if err == nil {
			err = errors.Join(ctx.Err(), c.remove(victim))
		}
		if err != nil {
			c.locked(func() { c.queueRemoval(victim) })
		}
	}
	if err == nil {
		err = c.checkSpace()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return f.suspendOnError(err)
	}
	discard := func(out *os.File) { // for a dropped entry, which sweep may have processed before the file existed
		_ = os.Remove(out.Name()) // on failure, the next startup removes it
		c.disk.close(out)
	}
	f.out, err = callDisk(&c.disk, "create", func() (*os.File, error) {
		out, err := os.OpenFile(c.path(f.entry), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		var dropped bool
		if c.locked(func() { dropped = f.dropped }); err == nil && dropped {
			discard(out)
			return nil, context.Canceled
		}
		return out, err
	}, discard)
	return f.suspendOnError(err)
}

// suspendOnError suspends the disk if err is a disk error, and returns err.
func (f *fill) suspendOnError(err error) error {
	if err != nil && !errors.Is(err, context.Canceled) {
		f.c.disk.suspend(err)
	}
	return err
}

// fetch reads the next len(p) bytes of the layer, from a peer for as long as one supplies them and then from the source.
func (f *fill) fetch(ctx context.Context, p []byte) error {
	for f.in == nil && len(p) > 0 {
		n := f.peers.read(ctx, p, f.offset)
		p, f.offset = p[n:], f.offset+int64(n)
		if n > 0 {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		in, err := f.layer.Open(ctx, f.offset, f.size-f.offset)
		if err != nil {
			return err
		}
		f.in = in
		f.c.locked(func() { f.confirmed = time.Now() })
	}
	if len(p) == 0 {
		return nil
	}
	n, err := io.ReadFull(f.in, p)
	if !f.arrival {
		f.c.locked(func() { f.c.stats.FromSource += uint64(n) })
	}
	return err
}

// writeBlock writes block i. If publish is set, it makes that block and all earlier ones readable.
func (f *fill) writeBlock(ctx context.Context, i int64, sealed []byte, publish bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c, out, began := f.c, f.out, time.Now()
	if err := c.disk.do("write", func() error { _, err := out.WriteAt(sealed, i*stride); return err }); err != nil {
		return f.suspendOnError(err)
	}
	var fills int64
	c.locked(func() {
		c.recordWrite(f.entry, int64(len(sealed)))
		f.lastProgress, fills = time.Now(), c.stats.Fills
		if publish {
			f.ready = i + 1
			f.notify()
		}
	})
	if end := i*stride + int64(len(sealed)); end-f.flushed >= dirtyBytes/fills {
		if err := f.flush(end, false); err != nil {
			return err
		}
	}
	return f.suspendOnError(f.pace.record(began, len(sealed), callTimeout))
}

// flush starts writeback up to end and waits for the previous batch. If all is set, it also waits for this batch.
func (f *fill) flush(end int64, all bool) error {
	out, start := f.out, f.flushed
	f.flushed = end
	return f.suspendOnError(f.c.disk.do("flush", func() error {
		if err := flush(out, start, end); err != nil || !all {
			return err
		}
		return flush(out, end, end)
	}))
}
