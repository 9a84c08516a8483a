package agent

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// preheatLayer preheats the layer that has an ID and a size, and returns its digest. The size is at most that of the fixture's first layer.
func (f *fixture) preheatLayer(h *host, id byte, size int64) (digest string) {
	f.t.Helper()
	f.content = f.content[:size]
	f.content[0] = id
	f.layer.Digest, f.layer.Size = fmt.Sprintf("sha256:%x", sha256.Sum256(f.content)), size
	if err := h.Preheat(f.t.Context(), f.ticket(h), func(int64) {}); err != nil {
		f.t.Fatal(err)
	}
	f.awaitIdle(h)
	return f.layer.Digest
}

func TestAPreheatDoesNotEvictABaseLayerThatWasAlreadyCached(t *testing.T) {
	const size = 1 << 20
	f := newFixture(t, size)
	close(f.secondHalf)
	h := f.startHost(size * 5 / 2)
	f.preheatLayer(h, 'b', size)
	f.preheatLayer(h, '1', size)
	base := f.preheatLayer(h, 'b', size)
	f.preheatLayer(h, '2', size)
	if _, complete := h.cache.Has(base); !complete {
		t.Error("the second image evicted its own base layer")
	}
}

func TestThePreheatedLayersEvictSmallOlderLayersInsteadOfEachOther(t *testing.T) {
	const size = 1 << 20
	f := newFixture(t, size)
	close(f.secondHalf)
	h := f.startHost(size * 7 / 2)
	for id := range byte(8) {
		f.preheatLayer(h, id, size/8)
	}
	for _, digest := range []string{f.preheatLayer(h, 1, size), f.preheatLayer(h, 2, size), f.preheatLayer(h, 3, size)} {
		if _, complete := h.cache.Has(digest); !complete {
			t.Errorf("the image evicted its own layer %s", digest)
		}
	}
}

func TestAPreheatReplacesADeletedOrTruncatedFile(t *testing.T) {
	const size = 1 << 20
	f := newFixture(t, size)
	close(f.secondHalf)
	h := f.startHost(8 * size)
	f.preheatLayer(h, 'a', size)
	for _, damage := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, size-1) }} {
		files, _ := filepath.Glob(filepath.Join(h.cfg.Cache.Dir, "*"))
		for _, path := range files {
			if err := damage(path); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.cache.ReadCached(t.Context(), f.preheatLayer(h, 'a', size), make([]byte, size), 0); err != nil {
			t.Fatal(err)
		}
	}
}
