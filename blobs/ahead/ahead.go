// Package ahead provides a blobs.Store decorator that reads large layers from a high-latency store with parallel range
// requests, because a single connection has limited throughput.
//
// A read starts as one sequential stream. It switches to ranges, prefetched into memory, if the consumer is faster than
// the stream. It switches back if the consumer is slower, if ranges are no faster than the stream, or if a range fails or times
// out.
//
// # Guarantees
//
//   - AHEAD-1: A read returns the same bytes as the underlying store. Ranges are delivered in order, and only when
//     complete. After a range fails, the rest is read as one sequential stream, whose errors are returned to the caller.
//   - AHEAD-2: A read uses a single request if it is small, if the store has low latency, or if one connection keeps up
//     with the consumer.
//   - AHEAD-3: All streams together buffer no more than the configured limit, and only what Memory lends them. No stream
//     waits for memory.
//   - AHEAD-4: Range requests are canceled with the stream's context. Close also cancels them, and waits for them.
//
// # Non-guarantees
//
//   - The store may send a byte more than once. Data in flight on an abandoned request is discarded.
package ahead

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// rangeSize is the size of one range request. Smaller ranges would be faster for the same memory, but need more
	// requests.
	rangeSize = 4 << 20
	// maxRanges is the maximum number of ranges that one stream holds.
	maxRanges = 8
	// minRanges is the size, in ranges, of the smallest read that is split. It exceeds the size of any object that has a
	// whole-object checksum on S3, so those checksums are still verified.
	minRanges = 8
	// rangeTimeout limits one range request. The consumer gets no data in the meantime, and readers of the layer cache
	// wait only 5 s.
	rangeTimeout = 3 * time.Second
	// failureBackoff is how long prefetching is suspended after a range fails or ranges bring no gain. The store may be
	// overloaded, or the link congested.
	failureBackoff = time.Minute
	// A response within lowLatency shows that the store is nearby. That holds for lowLatencyTTL, because all responses
	// are slow under load.
	lowLatency    = 5 * time.Millisecond
	lowLatencyTTL = 10 * time.Minute
)

// Memory is the memory budget for prefetched ranges. It must be safe for concurrent use.
type Memory interface {
	// Lend reserves bytes until TakeBack is called, and reports whether they were available. It does not block.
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

	mu sync.Mutex // guards the fields below
	// free is the number of additional ranges that the memory limit allows.
	free                            int
	lowLatencyUntil, suspendedUntil time.Time
}

// New returns a Store that reads ahead from below, using at most bound bytes of memory. One stream uses at most half of
// that, rounded up to a whole range.
func New(below blobs.Store, memory Memory, bound int64) blobs.Store {
	return newStore(below, memory, bound, rangeSize)
}

// Without returns the underlying store of a Store from New. It returns any other Store unchanged.
func Without(s blobs.Store) blobs.Store {
	if decorated, ok := s.(*store); ok {
		return decorated.Store
	}
	return s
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
	if s.isLowLatency(latency) || length < minRanges*s.size {
		return in, nil
	}
	return &stream{
		s:          s,
		ctx:        ctx,
		key:        key,
		pos:        offset,
		end:        offset + length,
		latency:    latency,
		sequential: in,
		step:       s.stepFrom(offset),
	}, nil
}

// isLowLatency records the latency of a response and reports whether the store has recently shown low latency.
func (s *store) isLowLatency(latency time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if latency < lowLatency {
		s.lowLatencyUntil = time.Now().Add(lowLatencyTTL)
	}
	return time.Now().Before(s.lowLatencyUntil)
}

// grant reserves additional ranges for a stream and returns their number. held is how many ranges the stream already has,
// and left how many it has yet to request. A stream's share is half of the sum of its own and the free ranges, rounded up,
// so shares converge. A stream whose share is below minShare gets none.
func (s *store) grant(held, minShare, left int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	share := min(maxRanges, (held+s.free+1)/2)
	more := min(share-held, left)
	if share < minShare || more <= 0 || time.Now().Before(s.suspendedUntil) || !s.memory.Lend(int64(more)*s.size) {
		return 0
	}
	s.free -= more
	return more
}

// release frees a granted range.
func (s *store) release(buffer *[]byte) {
	s.buffers.Put(buffer)
	s.memory.TakeBack(s.size)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
}

func (s *store) suspend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspendedUntil = time.Now().Add(failureBackoff)
}
