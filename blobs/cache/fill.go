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

// dirtyBytes is how much all fills together write before they have the kernel put it on the disk. They wait for the portion before, so about
// twice as much is dirty: that is what an fsync of somebody else may have to wait for (CACHE-5).
const dirtyBytes = 8 << 20

// fill writes one layer to the disk. It belongs to Run and to no request: it goes on when its readers are gone (CACHE-4).
type fill struct {
	c *Cache
	*entry
	layer blobs.Layer
	// victims make room for it.
	victims []*entry
	// arrival says that it is an Arrival's: no peer is asked, and its source is not the store.
	arrival bool

	loan loan
	// in is the source, once no peer gives more; at is the offset of the next byte from either.
	in io.ReadCloser
	at int64

	out  *os.File
	pace pace
	// flushed is how much of the file the kernel was told to write.
	flushed int64
}

func (f *fill) run(ctx context.Context) {
	c := f.c
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.locked(func() {
		if f.stop = cancel; f.gone {
			cancel()
		}
	})
	err := f.write(ctx)
	wanted := ctx.Err() == nil
	if f.out != nil {
		c.disk.close(f.out)
	}
	c.locked(func() {
		f.stop = nil
		c.figures.Fills--
		if err != nil {
			c.drop(f.entry, &c.figures.FailedFills)
		}
	})
	if f.in != nil {
		_ = f.in.Close() // only read
	}
	if err != nil && wanted { // its readers tell of what fails for them too
		c.cfg.Log.DebugContext(ctx, "layer is not cached", "digest", f.digest, "error", err)
	}
}

func (f *fill) write(ctx context.Context) error {
	if err := f.prepare(ctx); err != nil {
		return err
	}
	sum, err := newSum(f.digest, nil)
	if err != nil {
		return err
	}
	began := time.Now()
	if !f.arrival {
		f.loan = f.c.newLoan(f.layout)
	}
	b := new(block) // not of the pool: a write that hangs keeps it
	for i := range f.blocks() {
		bytes := b[:f.bytesOf(i)]
		if err := f.fetch(ctx, bytes); err != nil {
			return err
		}
		_, _ = sum.Write(bytes) // a hash takes all
		last := i == f.blocks()-1
		if last && !sum.right() { // CACHE-2
			f.loan.blame(ctx)
			return fmt.Errorf("fill %s: %w", f.digest, blobs.ErrCorrupt)
		}
		sealed, err := f.seal(i, b, sum.Hash)
		if err != nil {
			return err
		}
		if err := f.put(ctx, i, sealed, last || f.loan.lender == "" || time.Since(began) >= holdBack); err != nil {
			return err
		}
	}
	return f.flush(f.length(), true)
}

// prepare makes room, and the file.
func (f *fill) prepare(ctx context.Context) (err error) {
	c := f.c
	for _, victim := range f.victims {
		if err == nil {
			err = errors.Join(ctx.Err(), c.remove(victim))
		}
		if err != nil {
			c.locked(func() { c.doom(victim) })
		}
	}
	if err == nil {
		err = c.look()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return f.failed(err)
	}
	discard := func(out *os.File) { // tidy may have looked for it already
		_ = os.Remove(out.Name()) // else the next start does
		c.disk.close(out)
	}
	f.out, err = ask(&c.disk, "create", func() (*os.File, error) {
		out, err := os.OpenFile(c.path(f.entry), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		var gone bool
		if c.locked(func() { gone = f.gone }); err == nil && gone {
			discard(out)
			return nil, context.Canceled
		}
		return out, err
	}, discard)
	return f.failed(err)
}

// failed lets the disk rest after an error of it.
func (f *fill) failed(err error) error {
	if err != nil && !errors.Is(err, context.Canceled) {
		f.c.disk.rest(err)
	}
	return err
}

// fetch reads the next bytes of the layer: from a peer for as long as one gives them, and from there on from the source.
func (f *fill) fetch(ctx context.Context, p []byte) error {
	for f.in == nil && len(p) > 0 {
		n := f.loan.read(ctx, p, f.at)
		p, f.at = p[n:], f.at+int64(n)
		if n > 0 {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		in, err := f.layer.Open(ctx, f.at, f.size-f.at)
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
		f.c.locked(func() { f.c.figures.FromSource += uint64(n) })
	}
	return err
}

// put writes block i. With show, readers may have it and all before.
func (f *fill) put(ctx context.Context, i int64, sealed []byte, show bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c, out, began := f.c, f.out, time.Now()
	if err := c.disk.do("write", func() error { _, err := out.WriteAt(sealed, i*stride); return err }); err != nil {
		return f.failed(err)
	}
	var fills int64
	c.locked(func() {
		c.wrote(f.entry, int64(len(sealed)))
		f.progressed, fills = time.Now(), c.figures.Fills
		if show {
			f.ready = i + 1
			f.tell()
		}
	})
	if end := i*stride + int64(len(sealed)); end-f.flushed >= dirtyBytes/fills {
		if err := f.flush(end, false); err != nil {
			return err
		}
	}
	return f.failed(f.pace.note(began, len(sealed), patience))
}

// flush has the file written up to end, and waits for what was flushed before, or for all.
func (f *fill) flush(end int64, all bool) error {
	out, begun := f.out, f.flushed
	f.flushed = end
	return f.failed(f.c.disk.do("flush", func() error {
		if err := flush(out, begun, end); err != nil || !all {
			return err
		}
		return flush(out, end, end)
	}))
}
