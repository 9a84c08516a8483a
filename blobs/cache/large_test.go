package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// largeSize is the size of a layer whose fill is resumable, and cutAt the offset at which tests interrupt that fill.
	largeSize = largeFill + 8*blockSize + 77
	cutAt     = largeFill + 4*blockSize
	// repeatedBlocks is the number of blocks that a fill repeats after a restart.
	repeatedBlocks = 2 * dirtyBytes / blockSize
)

var largeContent = sync.OnceValue(func() *source { return newSource(1, largeSize) })

func newLargeSource() *source {
	s := &source{content: largeContent().content, digest: largeContent().digest}
	s.stored.Store(&s.content)
	return s
}

// cutFirstStream makes the first stream of s end with the result of then, after cutAt bytes.
func (s *source) cutFirstStream(then func(context.Context) error) {
	s.opened = func(ctx context.Context, n int64, in io.Reader) io.Reader {
		if n > 1 {
			return in
		}
		return io.MultiReader(io.LimitReader(in, cutAt), readerFunc(func([]byte) (int, error) { return 0, then(ctx) }))
	}
}

func outage(context.Context) error { return blobs.ErrUnavailable }

func stall(ctx context.Context) error { return sleep(ctx, time.Hour) }

// beginFill starts the fill of a layer, leaves no reader behind, and waits until the fill ends or blocks.
func (n *node) beginFill(s *source) {
	n.open(s).Close()
	time.Sleep(batchDelay)
	synctest.Wait()
}

func (n *node) restart() {
	n.stop()
	n.start(n.cfg)
}

// checkAccounting checks that the cache holds exactly the given complete layers and has no reservations.
func (n *node) checkAccounting(sources ...*source) {
	n.t.Helper()
	synctest.Wait()
	var used, length int64
	for _, s := range sources {
		l := layout{size: int64(len(s.content))}
		used, length = used+l.diskUsage(), length+l.length()
	}
	equal(n.t, "bytes on the disk", n.onDisk(), length)
	n.locked(func() {
		equal(n.t, "used, unwritten and evicting", [3]int64{n.used, n.unwritten, n.evicting}, [3]int64{used, 0, 0})
	})
}

func TestInterruptedFillResumes(t *testing.T) {
	type interruption struct {
		do   func(*node, *source)
		kept int64
	}
	runCases(t, map[string]interruption{
		"outage": {func(n *node, s *source) { s.cutFirstStream(outage); n.beginFill(s) }, cutAt},
		"restart": {func(n *node, s *source) {
			s.cutFirstStream(stall)
			n.beginFill(s)
			n.restart()
		}, cutAt - repeatedBlocks*blockSize},
		"power failure": {func(n *node, s *source) {
			s.cutFirstStream(stall)
			n.beginFill(s)
			n.stop()
			flip(n.t, n.files()[0], (cutAt/blockSize-repeatedBlocks)*stride)
			n.start(n.cfg)
		}, cutAt - repeatedBlocks*blockSize},
		"hung disk": {func(n *node, s *source) {
			hang, release := n.hang()
			n.injectFault("write", 3, hang)
			n.beginFill(s)
			time.Sleep(callTimeout + tick)
			release()
			time.Sleep(failureBackoff)
		}, 3 * writeBatch * blockSize},
		"full disk": {func(n *node, s *source) {
			n.injectFault("write", 3, func() error { return syscall.ENOSPC })
			n.beginFill(s)
			n.diskHook.Store(nil)
			equal(n.t, "is cached", n.isCached(s), false)
			time.Sleep(failureBackoff)
		}, 0},
	}, func(t *testing.T, c interruption) {
		n, s := newNode(t, nil), newLargeSource()
		c.do(n, s)
		s.sent.Store(0)
		n.warm(s, s)
		equal(t, "bytes from the source", s.sent.Load(), largeSize-c.kept)
		n.checkAccounting(s)
	})
}

func TestReaderOfPausedFillContinuesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newLargeSource()
		s.cutFirstStream(func(ctx context.Context) error { return errors.Join(sleep(ctx, tick), blobs.ErrUnavailable) })
		equal(t, "time of the pull", n.pull(s), tick)
		equal(t, "bytes from the source", s.sent.Load(), largeSize)
	})
}

func TestUnusablePausedFillIsRemoved(t *testing.T) {
	runCases(t, map[string]func(*node, *source){
		"damaged":            func(n *node, _ *source) { flip(n.t, n.files()[0], cutAt/blockSize*stride-1) },
		"deleted":            func(n *node, _ *source) { os.Remove(n.files()[0]) },
		"lost at the source": func(_ *node, s *source) { s.stored.Store(nil) },
		"corrupt":            func(_ *node, s *source) { s.corrupt(largeSize - 1) },
	}, func(t *testing.T, harm func(*node, *source)) {
		n, s := newNode(t, nil), newLargeSource()
		s.cutFirstStream(outage)
		n.beginFill(s)
		harm(n, s)
		_, _ = n.read(s, cutAt, 1) // resumes the fill
		n.checkAccounting()
	})
}

func TestResumedFillVerifiesEarlierBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, nil), newLargeSource()
		s.corrupt(0)
		s.cutFirstStream(outage)
		n.beginFill(s)
		s.stored.Store(&s.content)
		s.delay = tick
		in := n.open(s)
		if got, err := io.Copy(io.Discard, in); !errors.Is(err, blobs.ErrCorrupt) || got == largeSize {
			t.Errorf("got %d of %d bytes: %v", got, largeSize, err)
		}
		n.checkAccounting()
	})
}

func TestIncompleteArrivalIsNotResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, func(c *Config) { c.Transit = 2 * largeSize }), newLargeSource()
		s.cutFirstStream(stall)
		a := n.Arrive(s.layer())
		defer a.Close()
		synctest.Wait()
		n.injectFault("remove", 0, func() error { return os.ErrPermission }) // leaves the file, as a crash does
		n.stop()
		equal(t, "files before the start", len(n.files()), 1)
		n.diskHook.Store(nil)
		n.start(n.cfg)
		n.checkAccounting()
	})
}

func TestPeersResumeWithOneReadOfTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLargeSource()
		order := newMesh(t, 2, s).order(s)
		var down atomic.Bool
		s.opened = func(ctx context.Context, n int64, in io.Reader) io.Reader {
			if n > 1 && !down.Load() {
				return in
			}
			end := readerFunc(func([]byte) (int, error) {
				down.Store(true)
				return 0, errors.Join(sleep(ctx, tick), blobs.ErrUnavailable)
			})
			if n > 1 {
				return end
			}
			return io.MultiReader(io.LimitReader(in, cutAt), end)
		}
		s.delay = time.Millisecond
		order[0].beginFill(s)
		order[1].beginFill(s)
		time.Sleep(time.Minute)
		down.Store(false)
		order[1].warm(s)
		equal(t, "bytes from the source", s.sent.Load(), largeSize)
		equal(t, "bytes from the peer", order[1].Figures().FromPeers, largeSize)
		order[0].checkAccounting(s)
	})
}

func TestPausedFillIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s, next := newNode(t, nil), newLargeSource(), newSource(2, layerSize)
		s.cutFirstStream(outage)
		n.beginFill(s)
		n.locked(func() { n.limit = largeSize + layerSize })
		n.warm(next)
		n.checkAccounting(next)
	})
}

func TestLargeLayersLeaveHalfToRecentSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, small := newNode(t, func(c *Config) { c.Size = 32 * unit }), smallSources(32)
		n.warm(small...)
		pullLarge := func(seed byte, size int) (cached bool, smallLeft int) {
			large := newSource(seed, size)
			n.warm(large)
			for _, s := range small {
				if n.isCached(s) {
					smallLeft++
				}
			}
			return n.isCached(large), smallLeft
		}
		cached, left := pullLarge(100, 40*unit)
		equal(t, "a layer larger than the cache is cached", cached, false)
		equal(t, "small layers after it", left, 32)
		for seed := range byte(4) {
			cached, left = pullLarge(101+seed, 12*unit-trailerSize)
			equal(t, "a large layer is cached", cached, true)
			equal(t, "half of the small layers are left", left >= 16, true)
		}
		time.Sleep(keepSmall)
		pullLarge(110, 16*unit-trailerSize)
		_, left = pullLarge(111, 16*unit-trailerSize)
		equal(t, "unused small layers", left, 0)
	})
}

func TestLargeFillFreesSpaceAsItWrites(t *testing.T) {
	runCases(t, map[string]bool{"complete": false, "interrupted": true}, func(t *testing.T, interrupted bool) {
		n, s := newNode(t, nil), newLargeSource()
		var old []*source
		for i := range 8 {
			old = append(old, newSource(byte(10+i), largeFill/8))
		}
		n.warm(old...)
		room := layout{size: largeSize}.diskUsage()
		n.volume.Store(room)
		n.locked(func() { n.limit = room })
		watch := func(verb string) error {
			if n.onDisk() > room {
				t.Errorf("%d bytes are on the disk, limit %d", n.onDisk(), room)
			}
			if verb == "remove" {
				time.Sleep(time.Second)
			}
			return nil
		}
		n.diskHook.Store(&watch)
		if interrupted {
			s.opened = func(_ context.Context, _ int64, in io.Reader) io.Reader { return io.LimitReader(in, largeFill/2) }
		}
		began := time.Now()
		n.open(s).Close()
		equal(t, "time to the first byte", time.Since(began), 0)
		time.Sleep(time.Minute)
		s.opened = nil
		n.warm(s)
		equal(t, "bytes from the source", s.sent.Load(), largeSize)
		n.checkAccounting(s)
	})
}

// TestHugeLayerResumesAndIsRemovedInSteps starts a cache with a sparse file that stands for most of a layer of 500 GB.
func TestHugeLayerResumesAndIsRemovedInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = int64(500e9) / blockSize
		n, tail := newNode(t, func(c *Config) { c.Size = 1 << 40 }), newLargeSource()
		n.stop()
		// The stored hash state is that of no bytes, so the digest of the layer is that of its tail.
		l := newFillLayout(tail.digest, kept*blockSize+largeSize)
		sealed, err := l.seal(kept-1, new(block), godigest.SHA256.Hash())
		if err != nil {
			t.Fatal(err)
		}
		file, err := os.Create(filepath.Join(n.cfg.Dir, l.name))
		if err != nil {
			t.Fatal(err)
		}
		_, err = file.WriteAt(sealed, (kept-1)*stride)
		if err := errors.Join(err, file.Truncate((kept+repeatedBlocks)*stride), file.Close()); err != nil {
			t.Fatal(err)
		}
		got := bytes.NewBuffer(make([]byte, 0, largeSize+bytes.MinRead))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		n.start(n.cfg)
		in, err := n.Open(t.Context(), blobs.Layer{Digest: l.digest, Size: l.size, Open: func(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
			return tail.layer().Open(ctx, offset-kept*blockSize, length)
		}}, kept*blockSize, largeSize)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := got.ReadFrom(in); errors.Join(err, in.Close()) != nil || !bytes.Equal(got.Bytes(), tail.content) {
			t.Errorf("got %d bytes that are not the tail: %v", got.Len(), err)
		}
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 6<<20 {
			t.Errorf("allocated %d bytes", allocated)
		}
		equal(t, "bytes from the source", tail.sent.Load(), largeSize)
		equal(t, "bytes on the disk", n.onDisk(), l.length())

		last := n.onDisk()
		n.injectFault("remove", 0, func() error {
			now := n.onDisk()
			if last-now > removeStep {
				t.Errorf("one operation freed %d bytes", last-now)
			}
			last = now
			return nil
		})
		n.locked(func() { n.drop(n.entries[l.digest], &n.stats.Purged) })
		n.checkAccounting()
		equal(t, "the last operation freed at most one step", last <= removeStep, true)
	})
}

// TestEvictedPausedFillCountsWithItsWholeFile verifies CACHE-5 for the blocks that a restart makes unreadable.
func TestEvictedPausedFillCountsWithItsWholeFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		size := 2 * layout{size: largeSize}.diskUsage()
		n, s := newNode(t, func(c *Config) { c.Size = size }), newLargeSource()
		s.cutFirstStream(stall)
		n.beginFill(s)
		n.restart()
		var peak atomic.Int64
		n.injectFault("write", 0, func() error { peak.Store(max(peak.Load(), n.onDisk())); return nil })
		kept, next := newSource(2, largeSize), newSource(3, largeSize)
		n.warm(kept, next)
		if peak.Load() > size {
			t.Errorf("%d bytes were on the disk, limit %d", peak.Load(), size)
		}
		n.checkAccounting(kept, next)
	})
}
