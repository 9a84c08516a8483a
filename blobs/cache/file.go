package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
)

var (
	errGone    = errors.New("the layer was evicted from the cache")
	errStalled = fmt.Errorf("the cache fill has received no data for %v", stall)
)

// file is an entry as one of its readers has it. Not safe for concurrent use.
type file struct {
	c *Cache
	*entry
	// arrival says that it began as one, and is waited for without end.
	arrival bool
	// in is opened for the first block.
	in   *os.File
	pace pace
	// buffer has the block that was read last.
	buffer *block
}

// has says whether block i can be read without waiting for the fill.
func (f *file) has(i int64) (has bool) {
	f.c.locked(func() { has = i < f.ready })
	return has
}

// await waits until block i may be read.
func (f *file) await(ctx context.Context, i int64) error {
	for {
		f.c.mu.Lock()
		gone, ready, left := f.gone, f.ready, stall-time.Since(f.progressed)
		if f.moved == nil && i >= ready {
			f.moved = make(chan struct{})
		}
		moved := f.moved
		f.c.mu.Unlock()
		switch {
		case gone:
			return errGone
		case i < ready:
			return nil
		case f.arrival:
			left = stall
		case left <= 0:
			return errStalled
		}
		select {
		case <-moved:
		case <-time.After(left):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// read waits for block i, and answers its bytes and the state of the hash after them. Both hold until the next call.
func (f *file) read(ctx context.Context, i int64) (bytes, state []byte, err error) {
	if err := f.await(ctx, i); err != nil {
		return nil, nil, err
	}
	if f.buffer == nil {
		f.buffer = f.c.buffers.Get().(*block)
	}
	// A reader of hot blocks never waits, and would keep its processor for 10 ms. Behind hundreds of them Raft's heartbeats would be late.
	runtime.Gosched()
	began := time.Now()
	if f.in == nil {
		path := f.c.path(f.entry)
		f.in, err = ask(&f.c.disk, "open", func() (*os.File, error) { return os.Open(path) }, f.c.disk.close)
	}
	if err == nil {
		bytes, state, err = f.check(i, f.buffer)
	}
	switch {
	case err == nil:
		return bytes, state, f.pace.note(began, len(bytes), patience)
	case errors.Is(err, errHangs):
		f.buffer = nil // the call still has it
	case errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE): // says nothing of the file
	default:
		f.spoilt(ctx, err)
	}
	return nil, nil, err
}

// check reads block i into b, and checks it (CACHE-2).
func (f *file) check(i int64, b *block) (bytes, state []byte, err error) {
	in, into := f.in, b[:f.bytesOf(i)+trailerSize]
	if err := f.c.disk.do("read", func() error { _, err := in.ReadAt(into, i*stride); return err }); err != nil {
		return nil, nil, err
	}
	return f.open(i, b)
}

// spoilt drops an entry whose file cannot be read as it was written.
func (f *file) spoilt(ctx context.Context, why error) {
	var news bool
	f.c.locked(func() {
		news = !f.gone
		f.c.drop(f.entry, &f.c.figures.Damaged)
	})
	if news && !errors.Is(why, os.ErrNotExist) { // to delete them is allowed
		f.c.cfg.Log.WarnContext(ctx, "removing a damaged file from the layer cache", "file", f.name, "error", why)
	}
}

func (f *file) close() {
	f.c.locked(func() { f.c.leave(f.entry) })
	if f.in != nil {
		f.c.disk.close(f.in)
	}
	if f.buffer != nil {
		f.c.buffers.Put(f.buffer)
	}
}
