package cache

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// unit is the disk usage of one layer from smallSources.
const unit = 8192

func smallSources(n int) (all []*source) {
	for i := range n {
		all = append(all, newSource(byte(i), unit-trailerSize))
	}
	return all
}

func TestEvictionResistsScansAndAgesHotLayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, all := newNode(t, func(c *Config) { c.Size = 4 * unit }), smallSources(40)
		hot, scan, next := all[:3], all[3:36], all[36:]
		n.warm(slices.Concat(hot, hot)...)
		for _, s := range scan {
			n.warm(s)
			if n.onDisk() > 4*unit {
				t.Fatalf("%d bytes are on the disk", n.onDisk())
			}
		}
		for _, s := range hot {
			equal(t, "a hot one is cached", n.isCached(s), true)
		}
		n.warm(slices.Repeat(hot, 20)...)
		n.warm(slices.Repeat(next[:1], 1100)...)
		n.warm(next...)
		for _, s := range next {
			equal(t, "a new one is cached", n.isCached(s), true)
		}
	})
}

func TestOpenLayersAreKeptAndLargeLayersSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, all, large := newNode(t, func(c *Config) { c.Size = 2 * unit }), smallSources(3), newSource(9, unit+1)
		n.open(all[0])
		n.warm(all[1], all[2])
		equal(t, "the one that is read is cached", n.isCached(all[0]), true)
		n = newNode(t, func(c *Config) { c.Size = 2 * unit })
		n.warm(large)
		equal(t, "one of more than half is cached", n.isCached(large), false)
	})
}

func TestOnlyCompleteLayersSurviveRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, whole, half := newNode(t, nil), newSource(1, layerSize), newSource(2, layerSize)
		n.warm(whole)
		half.delay = tick
		follower := n.open(half)
		foreign := filepath.Join(n.cfg.Dir, "notes.1.12345678")
		os.WriteFile(foreign, nil, 0o600)
		n.stop()
		if got, err := io.ReadAll(follower); err != nil || !bytes.Equal(got, half.content) {
			t.Errorf("the reader of a fill that was ended got %d bytes: %v", len(got), err)
		}
		equal(t, "files", len(n.files()), 2)
		n.start(n.cfg)
		equal(t, "half a layer is cached", n.isCached(half), false)
		n.pull(whole)
		equal(t, "reads of the source", whole.opens.Load(), 1)

		n.stop()
		off := n.cfg
		off.Size = 0
		n.start(off)
		equal(t, "files once it is off", len(n.files()), 0)
		if _, err := os.Stat(foreign); err != nil {
			t.Error(err)
		}
	})
}

func TestFailedRemovalBacksOffAndAllowsFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, stuck, next := newNode(t, nil), newSource(1, layerSize), newSource(2, layerSize)
		n.warm(stuck)
		tries := 0
		n.injectFault("remove", 0, func() error { tries++; return os.ErrPermission })
		n.locked(func() { n.drop(n.entries[stuck.digest], &n.stats.Purged) })
		for range 60 {
			time.Sleep(time.Second)
			n.Tick(1<<40, 0)
			synctest.Wait()
		}
		equal(t, "tries in a minute", tries, 3)
		n.warm(next)
		equal(t, "is cached", n.isCached(next), true)
	})
}

func TestDirectoryCreationIsSkippedOrRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		off := newNode(t, func(c *Config) { c.Size = 0 })
		if _, err := os.Stat(off.cfg.Dir); err == nil {
			t.Error("there is a directory")
		}
		n, s := newNode(t, func(c *Config) { os.WriteFile(c.Dir, nil, 0o600) }), newSource(1, 10)
		n.warm(s)
		equal(t, "failing", n.Figures().Failing, true)
		os.Remove(n.cfg.Dir)
		time.Sleep(failureBackoff)
		n.Tick(1<<40, 0)
		synctest.Wait()
		n.warm(s)
		equal(t, "is cached", n.isCached(s), true)
	})
}

func TestCacheShrinksToKeepSpaceFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keep = 100 * unit
		n, all := newNode(t, func(c *Config) { c.Keep = keep }), smallSources(20)
		n.volume.Store(keep + 5*unit)
		for _, s := range all[:10] {
			n.warm(s)
			if n.onDisk() > 5*unit {
				t.Fatalf("%d bytes are on the disk", n.onDisk())
			}
		}
		equal(t, "files", len(n.files()), 5)

		n.volume.Add(-2 * unit) // other processes use disk space
		n.Tick(n.volume.Load()-n.onDisk(), 0)
		equal(t, "the oldest is cached", n.isCached(all[5]), false)
		equal(t, "files", len(n.files()), 3)

		n.volume.Store(keep / 2)
		n.Tick(0, 0)
		n.warm(all[10])
		equal(t, "files on a full disk", len(n.files()), 0)

		n.volume.Store(2 * keep)
		time.Sleep(failureBackoff)
		n.warm(all[11:]...)
		equal(t, "files when there is room again", len(n.files()), 8)
	})
}

func TestStalledReaderDoesNotPinDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := newNode(t, func(c *Config) { c.Keep = 1 << 30 }), newSource(1, layerSize)
		n.warm(s)
		still := n.open(s)
		n.volume.Store(0)
		n.Tick(0, 0)
		synctest.Wait()
		if info, err := still.(*reader).file.in.Stat(); err != nil || info.Size() > 0 {
			t.Errorf("its file is not empty: %v", err)
		}
		if got, err := io.ReadAll(still); err != nil || !bytes.Equal(got, s.content) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
	})
}

func TestCacheKeepsInodesFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, nil)
		n.inodes.Store(spareInodes + 3)
		n.warm(smallSources(10)...)
		equal(t, "files", len(n.files()), 3)
	})
}

func TestGiveWayFreesSpaceBeforeStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, nil)
		n.warm(smallSources(3)...)
		n.stop()
		for _, step := range []struct{ keep, files int64 }{{0, 3}, {1 << 60, 0}} {
			if err := GiveWay(t.Context(), Config{Dir: n.cfg.Dir, Size: n.cfg.Size, Keep: step.keep}); err != nil {
				t.Fatal(err)
			}
			equal(t, "files", int64(len(n.files())), step.files)
		}
	})
}

func TestFillsShareDirtyPageLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, nil)
		var flushes atomic.Int64
		n.injectFault("flush", 0, func() error { flushes.Add(1); return nil })
		for i := range 7 {
			other := newSource(byte(i), blockSize+1)
			other.delay = time.Second
			go n.pull(other)
		}
		synctest.Wait()
		n.warm(newSource(9, 3*dirtyBytes/8+blockSize))
		equal(t, "flushes of one of eight fills", flushes.Load(), 4)
		time.Sleep(time.Minute)
	})
}

func TestUnneededLayersArePurgedAndIdleCacheMakesNoCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := smallSources(2)
		var collected atomic.Bool
		var asked, calls atomic.Int64
		n := newNode(t, func(c *Config) {
			c.Unneeded = func(_ context.Context, digests []string) ([]string, error) {
				asked.Add(1)
				return slices.DeleteFunc(digests, func(d string) bool { return d != all[0].digest || !collected.Load() }), nil
			}
		})
		pass := func(d time.Duration, revision uint64) {
			for range d / time.Second {
				time.Sleep(time.Second)
				n.Tick(1<<40, revision)
				synctest.Wait()
			}
		}
		n.warm(all...)
		pass(time.Second, 1)
		collected.Store(true)
		pass(purgeEvery, 2)
		equal(t, "the collected one is cached", n.isCached(all[0]), false)
		equal(t, "the other is cached", n.isCached(all[1]), true)
		equal(t, "questions to the ledger", asked.Load(), 2)

		n.injectFault("", 0, func() error { calls.Add(1); return nil })
		pass(10*purgeEvery, 2)
		equal(t, "questions to the ledger", asked.Load(), 2)
		equal(t, "calls to the disk while idle", calls.Load(), 0)
	})
}
