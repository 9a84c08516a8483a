package replica

import (
	"errors"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

// FuzzMarker checks that a marker is either rejected as corrupt, or keeps its owner and progress when it is written again.
func FuzzMarker(f *testing.F) {
	for _, body := range []string{
		"", "null", `{"owner":{"cluster":"one"},"id":1}`,
		`{"owner":{"cluster":"one","epoch":"e1"},"id":"a","written":"2026-01-01T00:00:00Z","complete":{"index":7},"failover":{}}`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		store := mem.New(0)
		if _, err := store.PutIfAbsent(t.Context(), MarkerName, body); err != nil {
			return // larger than an object can be
		}
		m, version, err := ReadMarker(t.Context(), store)
		if errors.Is(err, blobs.ErrCorrupt) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Write(t.Context(), store, version); err != nil {
			t.Fatal(err)
		}
		again, _, err := ReadMarker(t.Context(), store)
		if err != nil || !again.Owner.Same(m.Owner) || again.ID != m.ID || again.Complete.Index != m.Complete.Index {
			t.Fatalf("%+v was written and read as %+v, %v", m, again, err)
		}
	})
}
