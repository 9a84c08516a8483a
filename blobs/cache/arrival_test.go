package cache

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// arrive reads the layer of s through an Arrival, which falls back to rest for the bytes that it cannot supply.
func (n *node) arrive(s, rest *source) (got []byte, alive bool, err error) {
	a := n.Arrive(s.layer())
	defer a.Close()
	alive = a.Alive()
	in, err := a.Open(n.t.Context(), rest.layer(), 0, int64(len(s.content)))
	if err != nil {
		return nil, alive, err
	}
	defer in.Close()
	got, err = io.ReadAll(in)
	return got, alive, err
}

func TestArrivalNeedsTransitSpaceAndIsKeptOnlyIfCacheable(t *testing.T) {
	type world struct {
		size, transit, volume int64
		alive, stays          bool
	}
	runCases(t, map[string]world{
		"a cache":     {8 << 20, 2 << 20, 1 << 30, true, true},
		"no cache":    {0, 2 << 20, 1 << 30, true, false},
		"a small one": {1 << 20, 2 << 20, 1 << 30, true, false},
		"no transit":  {8 << 20, 1 << 19, 1 << 30, false, false},
		"a full disk": {8 << 20, 2 << 20, 1 << 19, false, false},
	}, func(t *testing.T, c world) {
		n := newNode(t, func(cfg *Config) { cfg.Size, cfg.Transit = c.size, c.transit })
		n.volume.Store(c.volume)
		s := newSource(1, 1<<20)
		s.delay = time.Minute // slow enough that readers would abandon an ordinary fill
		got, alive, err := n.arrive(s, s)
		equal(t, "whole", err == nil && bytes.Equal(got, s.content), true)
		equal(t, "alive", alive, c.alive)
		equal(t, "reads of the source", s.opens.Load(), 1)
		equal(t, "stays", n.isCached(s), c.stays)
		equal(t, "counted", n.Figures().Bytes > 0, c.stays)
	})
}

// TestArrivalIsIsolatedFromCacheEntry verifies that an arrival and a cache entry with the same digest never serve each other's
// readers (CACHE-8).
func TestArrivalIsIsolatedFromCacheEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, func(cfg *Config) { cfg.Transit = 8 << 20 })
		s, corrupted := newSource(1, 1<<20), newSource(1, 1<<20)
		corrupted.corrupt(0)
		corrupted.delay = time.Second
		a := n.Arrive(corrupted.layer())
		time.Sleep(3 * time.Second)
		n.checkRange(s, 0, 100)
		a.Close()
		n.warm(s)
		_, _, err := n.arrive(corrupted, corrupted)
		equal(t, "refused", err != nil, true)
	})
}

func TestArrivalReaderSurvivesDiskFailure(t *testing.T) {
	runCases(t, map[string]func(*node){
		"the disk fills": func(n *node) { n.volume.Store(0); n.Tick(0, 0) },
		"the disk fails": func(n *node) { n.injectFault("write", 0, func() error { return errors.New("broken") }) },
	}, func(t *testing.T, harm func(*node)) {
		n := newNode(t, func(cfg *Config) { cfg.Size, cfg.Transit, cfg.Keep = 0, 8<<20, 1 })
		s, rest := newSource(1, 1<<20), newSource(1, 1<<20)
		s.delay = time.Second
		time.AfterFunc(3500*time.Millisecond, func() { harm(n) })
		got, _, err := n.arrive(s, rest)
		equal(t, "whole", err == nil && bytes.Equal(got, s.content), true)
		equal(t, "bytes from the rest", rest.sent.Load(), 5*blockSize)
		equal(t, "a file", n.isCached(s), false)
	})
}
