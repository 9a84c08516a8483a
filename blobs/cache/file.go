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
	errEvicted = errors.New("the layer was evicted from the cache")
	errPaused  = errors.New("the cache fill was interrupted")
	errStalled = fmt.Errorf("the cache fill has received no data for %v", stallTimeout)
)

const (
	// readBatch is the number of blocks in one disk read of a large layer.
	readBatch = 8
	// maxBatchedReaders limits the readers with a buffer of that size. The others read one block at a time.
	maxBatchedReaders = 8
)

type blockBatch [readBatch * stride]byte

// file is one reader's handle on an entry. It is not safe for concurrent use.
type file struct {
	c *Cache
	*entry
	// arrival is true if the entry started as an Arrival, in which case waits have no timeout.
	arrival bool
	// in is opened when the first block is read.
	in   *os.File
	pace pace
	// buffer is a block or a blockBatch.
	buffer []byte
	// hung is true if a disk call may still write to buffer.
	hung bool
}

// await blocks until block i is readable.
func (f *file) await(ctx context.Context, i int64) error {
	for {
		f.c.mu.Lock()
		dropped, paused, ready, left := f.dropped, f.paused, f.ready, stallTimeout-time.Since(f.lastProgress)
		if f.changed == nil && i >= ready {
			f.changed = make(chan struct{})
		}
		changed := f.changed
		f.c.mu.Unlock()
		switch {
		case dropped:
			return errEvicted
		case i < ready:
			return nil
		case paused:
			return errPaused
		case f.arrival:
			left = stallTimeout
		case left <= 0:
			return errStalled
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// read waits for the block first. It returns the bytes of that block and possibly of later ones, and the hash state after them. Both are
// valid until the next call. It reads no block that starts at or after the offset limit. After an error, the caller must close the file.
func (f *file) read(ctx context.Context, first, limit int64) (bytes, state []byte, err error) {
	if err := f.await(ctx, first); err != nil {
		return nil, nil, err
	}
	end := (limit + blockSize - 1) / blockSize
	if f.buffer == nil {
		f.buffer = f.newBuffer(end - first)
	}
	f.c.locked(func() { end = min(end, f.ready, first+int64(len(f.buffer)/stride)) })
	// A reader of blocks in the page cache never blocks and would run for a full 10 ms time slice. Hundreds of such
	// readers would delay Raft's heartbeats.
	runtime.Gosched()
	began := time.Now()
	if f.in == nil {
		path := f.c.path(f.entry)
		f.in, err = callDisk(&f.c.disk, "open", func() (*os.File, error) { return os.Open(path) }, f.c.disk.close)
	}
	if err == nil {
		bytes, state, err = f.readBlocks(first, end)
	}
	switch {
	case err == nil:
		return bytes, state, f.pace.record(began, len(bytes), callTimeout)
	case errors.Is(err, errDiskTimeout):
		f.hung = true
	case errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE): // does not mean that the file is damaged
	default:
		f.dropDamaged(ctx, err)
	}
	return nil, nil, err
}

// readBlocks reads and verifies the blocks from first to before end (CACHE-2), and removes the trailers between their bytes.
func (f *file) readBlocks(first, end int64) (bytes, state []byte, err error) {
	in, into := f.in, f.buffer[:f.lengthOf(first, end)]
	if err := f.c.disk.do("read", func() error { _, err := in.ReadAt(into, first*stride); return err }); err != nil {
		return nil, nil, err
	}
	bytes, state, err = f.unseal(first, (*block)(f.buffer))
	n := len(bytes)
	for i := first + 1; i < end && err == nil; i++ {
		bytes, state, err = f.unseal(i, (*block)(f.buffer[(i-first)*stride:]))
		n += copy(f.buffer[n:], bytes)
	}
	return f.buffer[:n], state, err
}

// newBuffer returns the buffer for a reader of the given number of blocks.
func (f *file) newBuffer(blocks int64) []byte {
	if f.size >= largeFill && blocks > 1 {
		select {
		case f.c.batchSlots <- struct{}{}:
			return f.c.batches.Get().(*blockBatch)[:]
		default:
		}
	}
	return f.c.buffers.Get().(*block)[:]
}

// dropDamaged drops an entry whose file is unreadable or corrupt.
func (f *file) dropDamaged(ctx context.Context, cause error) {
	var shouldLog bool
	f.c.locked(func() {
		shouldLog = !f.dropped
		f.c.drop(f.entry, &f.c.stats.Damaged)
	})
	if shouldLog && !errors.Is(cause, os.ErrNotExist) { // operators may delete cache files
		f.c.cfg.Log.WarnContext(ctx, "removing a damaged file from the layer cache", "file", f.name, "error", cause)
	}
}

func (f *file) close() {
	f.c.locked(func() { f.c.release(f.entry) })
	if f.in != nil {
		f.c.disk.close(f.in)
	}
	batched := len(f.buffer) > stride
	if batched {
		<-f.c.batchSlots
	}
	switch {
	case f.buffer == nil || f.hung:
	case batched:
		f.c.batches.Put((*blockBatch)(f.buffer))
	default:
		f.c.buffers.Put((*block)(f.buffer))
	}
}

// ReadCached fills p with the bytes of a cached layer, starting at offset. It is like Answer with Question.Fill, but allocates no
// response. Its errors wrap ErrNotHere.
func (c *Cache) ReadCached(ctx context.Context, digest string, p []byte, offset int64) error {
	e, _ := c.acquireForPeer(ctx, Question{Digest: digest, Offset: offset, Fill: true})
	if e == nil {
		return ErrNotHere
	}
	f := &file{c: c, entry: e}
	defer f.close()
	return f.readForPeer(ctx, p, offset)
}

// readForPeer fills p with the bytes at offset.
func (f *file) readForPeer(ctx context.Context, p []byte, offset int64) error {
	limit := offset + int64(len(p))
	if limit > f.size {
		return fmt.Errorf("%w: offset %d is outside its %d bytes", ErrNotHere, limit, f.size)
	}
	for offset < limit {
		bytes, _, err := f.read(ctx, offset/blockSize, limit)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotHere, err)
		}
		n := copy(p, bytes[offset%blockSize:])
		p, offset = p[n:], offset+int64(n)
	}
	return nil
}
