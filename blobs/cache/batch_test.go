package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// stallFirstStream makes the first stream of s stall after the given number of blocks.
func (s *source) stallFirstStream(blocks int64) {
	s.opened = func(ctx context.Context, n int64, in io.Reader) io.Reader {
		if n > 1 {
			return in
		}
		return io.MultiReader(io.LimitReader(in, blocks*blockSize), readerFunc(func([]byte) (int, error) { return 0, stall(ctx) }))
	}
}

func TestIncompleteBatchIsReadableWhileTheSourceStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newLargeSource()
		s.stallFirstStream(3)
		began := time.Now()
		_, err := io.CopyN(io.Discard, n.open(s), 3*blockSize)
		equal(t, "error", err, nil)
		equal(t, "time", time.Since(began), batchDelay)
	})
}

func TestFailedWriteEndsAStalledDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newLargeSource()
		s.stallFirstStream(writeBatch)
		n.injectFault("write", 0, func() error { return syscall.EIO })
		equal(t, "time of the pull", n.pull(s), 0)
		n.checkAccounting()
	})
}

func TestPullSurvivesAFaultWithinABatch(t *testing.T) {
	const at = (readBatch+2)*stride + 5
	runCases(t, map[string]func(*node){
		"damaged":   func(n *node) { flip(n.t, n.files()[0], at) },
		"truncated": func(n *node) { os.Truncate(n.files()[0], at) },
		"hung": func(n *node) {
			hang, _ := n.hang()
			n.injectFault("read", 1, hang)
		},
	}, func(t *testing.T, harm func(*node)) {
		n, s := newNode(t, nil), newLargeSource()
		n.warm(s)
		harm(n)
		n.pull(s)
		equal(t, "bytes from the source", s.sent.Load(), 2*largeSize-readBatch*blockSize)
		equal(t, "large buffers in use", len(n.batchSlots), 0)
	})
}

func TestRangesOfALargeLayerAreReadWithAnyBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newLargeSource()
		n.warm(s)
		p := make([]byte, readBatch*blockSize+9)
		for range 2 {
			for _, offset := range []int{0, blockSize - 1, largeSize - len(p)} {
				n.checkRange(s, offset, len(p))
				equal(t, "error", n.ReadCached(t.Context(), s.digest, p, int64(offset)), nil)
				equal(t, "bytes match", bytes.HasPrefix(s.content[offset:], p), true)
			}
			for range maxBatchedReaders {
				n.open(s)
			}
		}
		equal(t, "reads of the source", s.opens.Load(), 1)

		flip(t, n.files()[0], stride)
		for _, offset := range []int64{-1, largeSize - 1, 0, 2 * blockSize} { // outside twice, damaged, removed
			if err := n.ReadCached(t.Context(), s.digest, p, offset); !errors.Is(err, ErrNotHere) {
				t.Errorf("offset %d: got %v", offset, err)
			}
		}
	})
}

// TestBatchedRangeOfAnArrivalWaitsForVerification verifies CACHE-8 for a range that one disk read could cover.
func TestBatchedRangeOfAnArrivalWaitsForVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, func(c *Config) { c.Transit = 2 * largeSize }), newLargeSource()
		s.corrupt(0)
		s.delay = time.Millisecond
		a := n.Arrive(s.layer())
		defer a.Close()
		in, err := a.Open(t.Context(), s.layer(), 0, 3*blockSize)
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		if got, err := io.Copy(io.Discard, in); err == nil || got == 3*blockSize {
			t.Errorf("got %d bytes: %v", got, err)
		}
	})
}
