// Package ahead reads large layers from a distant store by several ranges at once, since one connection gives only so much.
//
//	one plain stream ── its reader is faster ──► ranges, fetched ahead into memory ── its reader is slower ──► one plain stream
//	                                             └─────────────────────────────────── a range fails, or is late ──┘
//
// What it promises:
//
//	AHEAD-1  What the store would give is given. A range is handed out only whole, and in its order. After one that failed, however,
//	    the rest is one plain stream, whose errors are the reader's.
//	AHEAD-2  A read that is small, of a near store, or for a reader that one connection keeps up with, is one request.
//	AHEAD-3  All streams together hold no more than their bound, and only what Memory lends them. None waits for it.
//	AHEAD-4  Ranges end with the stream's context. Close ends them too, and waits for them.
//
// It does not promise that the store sends each byte once: what is on its way in a stream that is left is lost.
package ahead

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// rangeSize is what one request fetches. With the same memory smaller ones would be faster, and cost more requests.
	rangeSize = 4 << 20
	// mostRanges is how many one stream holds.
	mostRanges = 8
	// leastRanges is the size of the smallest read that is split. It is above that of all objects that S3 has a checksum of as a
	// whole, so those are still compared with it.
	leastRanges = 8
	// rangeTime bounds the fetching of a range. Its reader gets nothing meanwhile, and the readers of a cache wait 5 s for a fill.
	rangeTime = 3 * time.Second
	// restTime is how long no range is asked for after one has failed: the store may be in trouble, or the way to it narrow.
	restTime = time.Minute
	// near is the time within which only a near store answers. One such answer counts for nearTime, since under load all are late.
	near     = 5 * time.Millisecond
	nearTime = 10 * time.Minute
)

// Memory is where the bytes of ranges count. Safe for concurrent use.
type Memory interface {
	// Lend answers at once whether so many bytes may be held, until TakeBack.
	Lend(bytes int64) bool
	TakeBack(bytes int64)
}

// store is a blobs.Store whose streams read ahead.
type store struct {
	blobs.Store
	memory Memory
	// size is rangeSize, except in tests.
	size    int64
	buffers sync.Pool

	mu sync.Mutex // guards what follows
	// free is how many more ranges the bound allows.
	free                 int
	nearUntil, restUntil time.Time
}

// New answers a Store that reads ahead in below, with at most bound bytes of memory. One stream takes half of that at most.
func New(below blobs.Store, memory Memory, bound int64) blobs.Store {
	return newStore(below, memory, bound, rangeSize)
}

func newStore(below blobs.Store, memory Memory, bound, size int64) *store {
	s := &store{Store: below, memory: memory, size: size, free: int(bound / size)}
	s.buffers.New = func() any { return new(make([]byte, size)) }
	return s
}

// Open implements blobs.Store.
func (s *store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	began := time.Now()
	in, err := s.Store.Open(ctx, key, offset, length)
	if err != nil {
		return nil, err
	}
	latency := time.Since(began)
	if s.isNear(latency) || length < leastRanges*s.size {
		return in, nil
	}
	return &stream{s: s, ctx: ctx, key: key, at: offset, end: offset + length, latency: latency, plain: in, step: s.stepFrom(offset)}, nil
}

// isNear takes the time of an answer, and says whether the store is near.
func (s *store) isNear(latency time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if latency < near {
		s.nearUntil = time.Now().Add(nearTime)
	}
	return time.Now().Before(s.nearUntil)
}

// grant answers how many ranges a stream may add to those that it has, and at most as many as are left of it. A stream gets half of
// what it has and what is free, so all come to equal shares and a newcomer finds some. One whose share is below least gets none.
func (s *store) grant(has, least, left int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	share := min(mostRanges, (has+s.free)/2)
	more := min(share-has, left)
	if share < least || more <= 0 || time.Now().Before(s.restUntil) || !s.memory.Lend(int64(more)*s.size) {
		return 0
	}
	s.free -= more
	return more
}

// release takes back a range that was granted.
func (s *store) release(buffer *[]byte) {
	s.buffers.Put(buffer)
	s.memory.TakeBack(s.size)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
}

func (s *store) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restUntil = time.Now().Add(restTime)
}
