package cache

import (
	"testing"
	"testing/synctest"
)

func TestScratchStaysWithinTheCacheAndEvictsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 8 * layout{size: layerSize}.diskUsage()
		n := newNode(t, func(c *Config) { c.Size, c.LRU = limit, true })
		s, size := n.OpenScratch(2 * limit)
		equal(t, "size in an empty cache", size, limit/2)
		_, err := s.WriteAt([]byte("x"), size-1)
		equal(t, "error of a write", err, nil)
		equal(t, "files", len(n.files()), 0)
		s.Close()
		equal(t, "bytes after Close", n.Figures().Bytes, 0)
		n.locked(func() { equal(t, "unwritten", n.unwritten, 0) })

		for seed := range byte(8) {
			n.warm(newSource(seed, layerSize))
		}
		s, size = n.OpenScratch(2 * limit)
		defer s.Close()
		synctest.Wait()
		equal(t, "size in a full cache", size, limit/8)
		if f := n.Figures(); f.Bytes > limit || f.Evicted > 2 {
			t.Errorf("got %d of %d bytes after %d evictions", f.Bytes, limit, f.Evicted)
		}

		n.locked(func() { n.limit = 0; n.shrink() })
		synctest.Wait()
		if _, err := s.WriteAt([]byte("x"), 0); err == nil {
			t.Error("the file is still open although the disk is full")
		}
	})
}
