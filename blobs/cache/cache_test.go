package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// layerSize is the size of most layers in these tests.
	layerSize = 5*blockSize + 77
	tick      = 10 * time.Millisecond
)

func TestAllRangesAreServedFromOneFill(t *testing.T) {
	runCases(t, map[string]int{"a byte": 1, "a block": blockSize, "and a byte": blockSize + 1, "some": layerSize}, func(t *testing.T, size int) {
		for _, algorithm := range []godigest.Algorithm{godigest.SHA256, godigest.SHA384, godigest.SHA512} {
			n, s := newNode(t, nil), newSource(1, size)
			s.digest = algorithm.FromBytes(s.content).String()
			n.warm(s)
			edges := []int{0, 1, blockSize - 1, blockSize, blockSize + 1, size - 1, size}
			for _, from := range edges {
				for _, to := range edges {
					if from <= to && to <= size {
						n.checkRange(s, from, to-from)
					}
				}
			}
			equal(t, "reads of the source", s.opens.Load(), 1)
			if size > blockSize { // hashing resumes after the last intact block
				flip(t, n.files()[0], stride)
				n.pull(s)
				equal(t, "bytes from the source", s.sent.Load(), int64(2*size-blockSize))
			}
		}
	})
}

func TestInvalidRangeOrDigestIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, 10)
		for _, part := range [][2]int64{{-1, 1}, {0, 11}, {10, 1}, {0, -1}} {
			if _, err := n.Open(t.Context(), s.layer(), part[0], part[1]); err == nil {
				t.Errorf("%v is read", part)
			}
		}
		s.digest = "sha256:../x"
		if _, err := n.read(s, 0, 10); err == nil {
			t.Error("a digest that is none is read")
		}
	})
}

func TestConcurrentReadersShareOneFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		s.delay = time.Second
		began := time.Now()
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() { equal(t, "time of a pull", n.pull(s), 6*time.Second) })
		}
		synctest.Wait()
		n.checkRange(s, blockSize+5, 100)
		equal(t, "time of a part of the second block", time.Since(began), 2*time.Second)
		readers.Wait()
		equal(t, "reads of the source", s.opens.Load(), 1)
		equal(t, "joins", n.Figures().Joined, 10)
	})
}

func TestStalledOrCanceledReaderBlocksNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		s.delay = tick
		ctx, leave := context.WithCancel(t.Context())
		first, err := n.Open(ctx, s.layer(), 0, layerSize)
		if err != nil {
			t.Fatal(err)
		}
		still := n.open(s)
		leave()
		first.Close()
		equal(t, "time of a pull", n.pull(s), 5*tick)
		time.Sleep(time.Hour)
		if got, err := io.ReadAll(still); err != nil || !bytes.Equal(got, s.content) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
		equal(t, "reads of the source", s.opens.Load(), 1)
	})
}

func TestRepeatedRangeReadsStartFillWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, (nearBlocks+3)*blockSize)
		s.delay = tick
		for i := range requestsToFill {
			equal(t, "is cached", n.isCached(s), false)
			began := time.Now()
			n.checkRange(s, len(s.content)-10-i, 10)
			equal(t, "time of the end", time.Since(began), tick)
		}
		equal(t, "is cached", n.isCached(s), true)
	})
}

func TestShortRangeDoesNotWaitForFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, nearBlocks/2*blockSize)
		s.delay = tick
		for i := range requestsToFill {
			began := time.Now()
			n.checkRange(s, len(s.content)-10-i, 10)
			equal(t, "time of the end", time.Since(began), tick)
		}
	})
}

func TestPullSurvivesDiskFaults(t *testing.T) {
	type harm struct {
		verb  string
		after int64
		// hot means that the layer is cached before the fault.
		hot bool
	}
	faults := map[string]harm{
		"space": {"space", 0, false}, "create": {"create", 0, false}, "first write": {"write", 0, false}, "third write": {"write", 2, false},
		"last write": {"write", 5, false}, "flush": {"flush", 0, false}, "read behind a fill": {"read", 2, false}, "all, cold": {"", 0, false},
		"open": {"open", 0, true}, "first read": {"read", 0, true}, "third read": {"read", 2, true}, "all, hot": {"", 0, true},
	}
	for _, kind := range []string{"fails", "hangs", "is slow"} {
		t.Run(kind, func(t *testing.T) {
			runCases(t, faults, func(t *testing.T, h harm) {
				n, s := newNode(t, nil), newSource(1, layerSize)
				if h.hot {
					n.warm(s)
				}
				do, release := n.hang()
				switch kind {
				case "fails":
					do = func() error { return syscall.ENOSPC }
				case "is slow":
					do = func() error { time.Sleep(callTimeout * 2 / 5); return nil }
				}
				n.injectFault(h.verb, h.after, do)
				if took := n.pull(s); took > 3*callTimeout || kind != "is slow" && took > callTimeout {
					t.Errorf("the pull took %v", took)
				}
				time.Sleep(callTimeout + tick)
				if kind == "hangs" {
					time.Sleep(time.Hour)
					equal(t, "time of a pull while it still hangs", n.pull(s), 0)
					equal(t, "failing", n.Figures().Failing, true)
				}
				release()
				time.Sleep(2 * failureBackoff)
				n.Tick(1<<40, 0)
				synctest.Wait()
				n.warm(s)
				opens := s.opens.Load()
				n.warm(s)
				equal(t, "reads of the source by a pull after the harm", s.opens.Load()-opens, 0)
				equal(t, "files", len(n.files()), 1)
				equal(t, "bytes", n.Figures().Bytes, layout{size: layerSize}.diskUsage())
				n.locked(func() { equal(t, "unwritten", n.unwritten, 0) })
			})
		})
	}
}

func TestSlowDiskIsBypassed(t *testing.T) {
	runCases(t, map[string]string{"by a fill": "write", "by a reader": "read"}, func(t *testing.T, verb string) {
		n, s := newNode(t, nil), newSource(1, 20*blockSize)
		n.injectFault(verb, 0, func() error { time.Sleep(time.Second); return nil })
		equal(t, "time of a pull", n.pull(s), callTimeout)
	})
}

func TestHungDiskLimitsGoroutinesAndAllowsShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, func(c *Config) { c.Fills = 1 }), newSource(1, 100)
		n.warm(s)
		hang, _ := n.hang()
		n.injectFault("", 0, hang)
		var readers sync.WaitGroup
		for range 100 {
			readers.Go(func() { equal(t, "time of a pull", n.pull(s), callTimeout) })
		}
		readers.Wait()
		equal(t, "calls that hang", n.disk.stuck, 1+readSlots)
		began := time.Now()
		n.stop()
		equal(t, "time to end", time.Since(began), callTimeout)
		n.pull(s)
	})
}

func TestPullSurvivesDamagedCacheFile(t *testing.T) {
	swap := func(t *testing.T, name string) {
		b, _ := os.ReadFile(name)
		copy(b[2*stride:3*stride], b[stride:])
		os.WriteFile(name, b, 0o600)
	}
	runCases(t, map[string]struct {
		harm func(t *testing.T, n *node, name string)
		from int
	}{
		"first byte":      {func(t *testing.T, _ *node, name string) { flip(t, name, 0) }, 0},
		"last byte":       {func(t *testing.T, _ *node, name string) { flip(t, name, 5*stride+76) }, 5},
		"state of a hash": {func(t *testing.T, _ *node, name string) { flip(t, name, 2*stride+blockSize+9) }, 2},
		"misplaced block": {func(t *testing.T, _ *node, name string) { swap(t, name) }, 2},
		"cut":             {func(_ *testing.T, _ *node, name string) { os.Truncate(name, 3*stride+5) }, 3},
		"zeros":           {func(_ *testing.T, _ *node, name string) { os.Truncate(name, stride); os.Truncate(name, 6*stride) }, 1},
		"deleted":         {func(_ *testing.T, _ *node, name string) { os.Remove(name) }, 0},
		"directory":       {func(_ *testing.T, n *node, _ string) { os.RemoveAll(n.cfg.Dir) }, 0},
		"of another layer": {func(t *testing.T, _ *node, name string) {
			other := newNode(t, nil)
			other.warm(newSource(2, layerSize))
			os.Rename(other.files()[0], name)
		}, 0},
	}, func(t *testing.T, c struct {
		harm func(t *testing.T, n *node, name string)
		from int
	}) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		n.warm(s)
		c.harm(t, n, n.files()[0])
		s.sent.Store(0)
		n.warm(s)
		equal(t, "bytes from the source", s.sent.Load(), int64(layerSize-c.from*blockSize))
		equal(t, "damaged", n.Figures().Damaged, 1)
		n.warm(s, s)
		equal(t, "reads of the source", s.opens.Load(), 3)
	})
}

func TestFullReadOfCorruptLayerFails(t *testing.T) {
	runCases(t, map[string]func(n *node, s *source){
		"behind a fill":    func(_ *node, s *source) { s.corrupt(blockSize) },
		"in the last byte": func(_ *node, s *source) { s.corrupt(layerSize - 1) },
		"past the cache":   func(n *node, s *source) { s.corrupt(0); n.stop() },
		"after a damaged file": func(n *node, s *source) {
			n.warm(s)
			flip(n.t, n.files()[0], 2*stride)
			s.corrupt(3 * blockSize)
		},
		"from a fill that broke, and the rest is right": func(_ *node, s *source) {
			s.corrupt(0)
			s.opened = func(_ context.Context, n int64, in io.Reader) io.Reader {
				if n == 1 {
					return io.LimitReader(in, 3*blockSize)
				}
				return in
			}
		},
	}, func(t *testing.T, prepare func(*node, *source)) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		s.delay = tick
		prepare(n, s)
		if got, err := n.read(s, 0, layerSize); !errors.Is(err, blobs.ErrCorrupt) || len(got) == layerSize {
			t.Errorf("got %d of %d bytes: %v", len(got), layerSize, err)
		}
		equal(t, "is cached", n.isCached(s), false)
	})
}

func TestReadersAbandonStalledFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		s.opened = func(ctx context.Context, n int64, in io.Reader) io.Reader {
			if n > 1 {
				return in
			}
			return io.MultiReader(io.LimitReader(in, 2*blockSize), readerFunc(func([]byte) (int, error) { return 0, sleep(ctx, time.Hour) }))
		}
		equal(t, "time of the first pull", n.pull(s), stallTimeout)
		equal(t, "time of the next", n.pull(s), 0)
		equal(t, "bytes from the source", s.sent.Load(), 2*layerSize-2*blockSize)
	})
}

func TestReadersAbandonSlowFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, 40*blockSize)
		s.opened = func(ctx context.Context, n int64, in io.Reader) io.Reader {
			if n > 1 {
				return in
			}
			return readerFunc(func(p []byte) (int, error) {
				if err := sleep(ctx, stallTimeout/2); err != nil {
					return 0, err
				}
				return in.Read(p)
			})
		}
		if took := n.pull(s); took > slowFillTimeout+stallTimeout {
			t.Errorf("a pull followed one bad connection for %v", took)
		}
	})
}

func TestFillsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, func(c *Config) { c.Fills = 2 })
		var readers sync.WaitGroup
		for i := range 5 {
			s := newSource(byte(i), 100)
			s.delay = tick
			readers.Go(func() { equal(t, "time of a pull", n.pull(s), tick) })
		}
		readers.Wait()
		equal(t, "fills", n.Figures().Filled, 2)
	})
}

func TestCacheDoesNotHideLostLayer(t *testing.T) {
	runCases(t, map[string]*[]byte{"gone": nil, "cut": {1, 2, 3}}, func(t *testing.T, stored *[]byte) {
		n, s := newNode(t, nil), newSource(1, layerSize)
		n.warm(s)
		time.Sleep(confirmEvery)
		n.warm(s, s, s)
		equal(t, "questions to the source", s.stats.Load(), 1)
		s.stored.Store(stored)
		time.Sleep(confirmEvery)
		if _, err := n.read(s, 0, layerSize); !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v", err)
		}
		equal(t, "is cached", n.isCached(s), false)
	})
}

func TestCachedLayerIsServedWhileSourceHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newSource(1, 100)
		n.warm(s)
		time.Sleep(confirmEvery)
		layer, began := s.layer(), time.Now()
		layer.Stat = func(ctx context.Context) (int64, error) { return 0, sleep(ctx, time.Hour) }
		in, err := n.Open(t.Context(), layer, 0, 100)
		if err != nil {
			t.Fatal(err)
		}
		in.Close()
		equal(t, "time", time.Since(began), confirmTimeout)
		equal(t, "reads of the source", s.opens.Load(), 1)
	})
}
