package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

var errNotInSpool = errors.New("the chunk is no longer on disk")

// spool is a ring buffer on disk for the chunks that leave the window of an uncached download. It lets hosts that start later
// follow the download at a distance. The download does not wait for them. The zero value holds no chunks, and it is safe for
// concurrent use.
type spool struct {
	// slots is the capacity in chunks. It is 0 if there is no file.
	slots atomic.Int64

	mu        sync.RWMutex // guards the fields below and the file's content
	file      *cache.Scratch
	frameSize int64
	// chunks holds the index of the chunk in each slot, or -1.
	chunks []int64
	// users counts the download and the children that read the spool.
	users int
}

// openSpool gives an uncached download a spool, if the cache has room. The caller must release the spool in any case.
func (t *transfer) openSpool() {
	s := &t.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users = 1
	if t.signatures != nil || t.window.first != 0 {
		return
	}
	s.frameSize = int64(len(t.layer.NewFrame(0)))
	file, size := t.a.cache.OpenScratch((t.layer.Chunks() - t.window.size) * s.frameSize)
	slots := size / s.frameSize
	s.file, s.chunks = file, slices.Repeat([]int64{-1}, int(slots))
	s.slots.Store(slots)
	if slots == 0 {
		s.closeFile()
	}
}

// keepsStart reports whether an uncached download can accept a child that needs the whole layer. A quarter of the capacity remains
// for the child's start and for differences in speed.
func (t *transfer) keepsStart() bool {
	if t.signatures != nil || t.window.first != 0 {
		return false
	}
	capacity := t.window.size + t.spool.slots.Load()
	return t.layer.Chunks() <= capacity || t.nextChunk() < capacity*3/4
}

// spoolChunk copies chunk i from the window to the spool. A failure affects only the children that read the spool.
func (t *transfer) spoolChunk(ctx context.Context, i int64) {
	if i < 0 || t.spool.slots.Load() == 0 {
		return
	}
	frame, err := t.window.get(ctx, nil, i, nil)
	if err == nil {
		err = t.spool.write(i, frame)
	}
	if err != nil {
		t.a.cfg.Log.WarnContext(ctx, "cannot buffer a large layer for other hosts", "digest", t.layer.Digest, "error", err)
	}
}

func (s *spool) write(i int64, frame grant.Frame) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i >= s.slots.Load() && s.users == 1 { // no child has joined in time
		s.closeFile()
	}
	if s.file == nil {
		return nil
	}
	slot := i % s.slots.Load()
	s.chunks[slot] = i
	_, err := s.file.WriteAt(frame, slot*s.frameSize)
	if err != nil {
		s.closeFile()
	}
	return err
}

func (s *spool) read(i int64, into grant.Frame) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.file == nil {
		return errNotInSpool
	}
	slot := i % s.slots.Load()
	if s.chunks[slot] != i {
		return errNotInSpool
	}
	_, err := s.file.ReadAt(into, slot*s.frameSize)
	return err
}

// acquire keeps the spool's file until release is called. It returns false if there is no file.
func (s *spool) acquire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		s.users++
	}
	return s.file != nil
}

func (s *spool) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users--
	if s.users == 0 {
		s.closeFile()
	}
}

// closeFile frees the disk space. The caller must hold mu.
func (s *spool) closeFile() {
	if s.file != nil {
		s.file.Close()
	}
	s.file, s.chunks = nil, nil
	s.slots.Store(0)
}
