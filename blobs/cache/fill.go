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

// fillSource selects where a fill gets its bytes.
type fillSource int

const (
	peersFirst fillSource = iota
	sourceOnly
)

// fill downloads one layer to disk. It is owned by Run, not by a request, and continues after its readers have left
// (CACHE-4).
type fill struct {
	c *Cache
	*entry
	layer blobs.Layer
	from  fillSource
	// victims are the evicted entries whose files must be removed to make room, and victimBytes is their space.
	victims     []*entry
	victimBytes int64
	// arrival is true for the fill of an Arrival, which uses no peers and whose source is not the store.
	arrival bool
	// first is the first block to write. It is above 0 if the fill resumes a paused entry.
	first int64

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
		f.stop = cancel
		if f.dropped {
			cancel()
		}
	})
	err := f.write(ctx)
	notCanceled := ctx.Err() == nil
	cancel()
	f.peers.wait()
	if f.out != nil {
		c.disk.close(f.out)
	}
	c.locked(func() {
		f.stop = nil
		c.stats.Fills--
		for _, victim := range f.victims {
			c.queueRemoval(victim)
			c.triggerMaintenance()
		}
		c.evicting -= f.victimBytes
		switch {
		case err == nil:
		case f.isResumable() && !f.dropped && f.ready > 0 && isInterruption(err):
			if !f.isComplete() { // otherwise only the last flush has timed out
				c.pause(f.entry)
			}
		default:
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

// errUnusable marks an error after which the file of a fill is not worth keeping.
var errUnusable = errors.New("the cache file is unusable")

// isInterruption reports whether a fill that ended with err can be resumed. That is the case after a shutdown, an outage of
// the source or a slow disk.
func isInterruption(err error) bool {
	return !errors.Is(err, blobs.ErrCorrupt) && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, errUnusable)
}

func (f *fill) write(ctx context.Context) error {
	open := f.create
	if f.first > 0 {
		open = f.reopen
	}
	hasher, err := open(ctx)
	if err != nil {
		return err
	}
	q, downloaded := f.newQueue(), make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer close(q.due)
		downloaded <- f.download(ctx, hasher, q)
	}()
	if err := f.writeQueued(ctx, q); err != nil {
		cancel()
		return errors.Join(err, <-downloaded)
	}
	if err := <-downloaded; err != nil {
		return err
	}
	return f.flush(f.length(), true)
}

// download fetches, hashes and seals the remaining blocks, and adds them to q.
func (f *fill) download(ctx context.Context, hasher *digester, q *blockQueue) error {
	began := time.Now()
	if !f.arrival && f.from == peersFirst {
		f.peers = f.c.newPeerReader(f.layout)
	}
	for i := f.first; i < f.blocks(); i++ {
		b, err := q.reserve(ctx, i)
		if err != nil {
			return err
		}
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
		if _, err := f.seal(i, b, hasher.Hash); err != nil {
			return err
		}
		q.add(i, last || f.peers.supplier == "" || time.Since(began) >= holdBack)
	}
	return nil
}

// create frees space, creates the file and returns the hash of no bytes.
func (f *fill) create(ctx context.Context) (_ *digester, err error) {
	c := f.c
	var later int64
	if f.size >= largeFill {
		later = f.length()
	}
	if err = f.removeVictims(ctx, later); err == nil {
		err = c.checkSpace()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, f.suspendOnError(err)
	}
	discard := func(out *os.File) { // for a dropped entry, which sweep may have processed before the file existed
		_ = os.Remove(out.Name()) // on failure, the next startup removes it
		c.disk.close(out)
	}
	f.out, err = callDisk(&c.disk, "create", func() (*os.File, error) {
		out, err := os.OpenFile(c.path(f.entry), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		var dropped bool
		c.locked(func() { dropped = f.dropped })
		if err == nil && dropped {
			discard(out)
			return nil, context.Canceled
		}
		return out, err
	}, discard)
	if err != nil {
		return nil, f.suspendOnError(err)
	}
	return newDigester(f.digest, nil)
}

// removeVictims frees the space of victims until at most later bytes of it remain. The fill of a large layer frees space
// only as it needs it, so that its readers do not wait for the removal of many GB. later must not exceed the bytes that the
// fill has yet to write (CACHE-5).
func (f *fill) removeVictims(ctx context.Context, later int64) (err error) {
	c := f.c
	for f.victimBytes > later {
		if err := ctx.Err(); err != nil {
			return err
		}
		victim := f.victims[0]
		var written int64
		c.locked(func() { written = victim.written() })
		freed := min(written, removeStep)
		if freed < written {
			err = c.shorten(victim, written-freed)
		} else {
			err = c.remove(victim)
		}
		if err != nil {
			return err
		}
		c.locked(func() { victim.reserved, c.evicting = victim.reserved+freed, c.evicting-freed })
		f.victimBytes -= freed
		if freed == written {
			f.victims = f.victims[1:]
		}
	}
	return nil
}

// reopen opens the file of a paused entry, cuts it after its readable blocks and returns the hash of those blocks.
func (f *fill) reopen(ctx context.Context) (_ *digester, err error) {
	c, b, end := f.c, new(block), f.first*stride
	if _, fills := c.disk.usable(); !fills { // a hung write of the previous fill could overwrite a block of this one
		return nil, errDiskTimeout
	}
	if err := errors.Join(ctx.Err(), f.suspendOnError(c.checkSpace())); err != nil {
		return nil, err
	}
	f.out, err = callDisk(&c.disk, "open", func() (*os.File, error) { return os.OpenFile(c.path(f.entry), os.O_RDWR, 0) }, c.disk.close)
	if out := f.out; err == nil {
		err = c.disk.do("read", func() error { _, err := out.ReadAt(b[:], end-stride); return err })
	}
	var state []byte
	if err == nil {
		_, state, err = f.unseal(f.first-1, b)
	}
	if out := f.out; err == nil {
		err = c.disk.do("write", func() error { return out.Truncate(end) })
	}
	if err != nil {
		return nil, fileError(err)
	}
	c.locked(func() { c.recordWrite(f.entry, f.reserved-(f.length()-end)) }) // reserves the truncated blocks again
	f.offset, f.flushed = f.first*blockSize, end
	hasher, err := newDigester(f.digest, state)
	return hasher, fileError(err)
}

// fileError marks err with errUnusable, unless it is nil or only means that the disk is slow.
func fileError(err error) error {
	if err == nil || errors.Is(err, errDiskTimeout) || errors.Is(err, errSlow) {
		return err
	}
	return fmt.Errorf("%w: %w", errUnusable, err)
}

// suspendOnError suspends the disk if err is a disk error, and returns fileError(err).
func (f *fill) suspendOnError(err error) error {
	if err != nil && !errors.Is(err, context.Canceled) {
		f.c.disk.suspend(err)
	}
	return fileError(err)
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

// writeBlocks writes consecutive blocks, starting with block i, and then makes the blocks before ready readable.
func (f *fill) writeBlocks(ctx context.Context, i int64, sealed []byte, ready int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.removeVictims(ctx, f.length()-i*stride-int64(len(sealed))); err != nil {
		return f.suspendOnError(err)
	}
	c, out, began := f.c, f.out, time.Now()
	if err := c.disk.do("write", func() error { _, err := out.WriteAt(sealed, i*stride); return err }); err != nil {
		return f.suspendOnError(err)
	}
	var fills int64
	c.locked(func() {
		c.recordWrite(f.entry, int64(len(sealed)))
		f.lastProgress, fills = time.Now(), c.stats.Fills
		if ready > f.ready {
			f.ready = ready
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
