package gc

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// savedScene is the content of a scene. Its times are valid in every synctest bubble, because all start at the same time.
type savedScene struct {
	at         time.Time
	rows       []savedRow
	objects    []savedObject     // oldest first
	multiparts []blobs.Multipart // in the order of their IDs

	images        map[string][][]byte
	raised        []uint64
	spared        []string
	openMultipart string
}

type savedRow struct{ key, value []byte }

type savedObject struct {
	blobs.Object
	data []byte
}

var firstScene struct {
	once  sync.Once
	saved *savedScene
}

// newScene returns a scene and advances the clock to its time. It must be called at the start of a synctest bubble.
// The fault tests need hundreds of scenes, so only the first is built and the others are copies.
func newScene(t testing.TB) *scene {
	t.Helper()
	var built *scene
	firstScene.once.Do(func() {
		built = buildScene(t)
		firstScene.saved = saveScene(t, built)
	})
	if built != nil {
		return built
	}
	if firstScene.saved == nil {
		t.Fatal("an earlier test failed to build the scene")
	}
	saved := firstScene.saved
	store := saved.restoreStore(t)
	time.Sleep(time.Until(saved.at))
	w := newFixtureOn(t, saved.restoreState(t))
	w.store = store
	w.images = maps.Clone(saved.images)
	w.mark.raised = slices.Clone(saved.raised)
	return &scene{fixture: w, spared: slices.Clone(saved.spared), openMultipart: saved.openMultipart}
}

func saveScene(t testing.TB, s *scene) *savedScene {
	saved := &savedScene{
		at:            time.Now(),
		images:        maps.Clone(s.images),
		raised:        slices.Clone(s.mark.raised),
		spared:        slices.Clone(s.spared),
		openMultipart: s.openMultipart,
	}
	it, err := s.state.Iterate(nil, nil)
	requireNoError(t, err)
	for ok := it.First(); ok; ok = it.Next() {
		saved.rows = append(saved.rows, savedRow{bytes.Clone(it.Key()), bytes.Clone(it.Value())})
	}
	requireNoError(t, it.Close())

	for o, err := range s.store.List(t.Context(), "", "") {
		requireNoError(t, err)
		r, err := s.store.Open(t.Context(), o.Key, 0, o.Size)
		requireNoError(t, err)
		data, err := io.ReadAll(r)
		requireNoError(t, err)
		requireNoError(t, r.Close())
		saved.objects = append(saved.objects, savedObject{o, data})
	}
	slices.SortFunc(saved.objects, func(a, b savedObject) int { return a.Modified.Compare(b.Modified) })

	for m, err := range s.store.ListMultiparts(t.Context(), "") {
		requireNoError(t, err)
		saved.multiparts = append(saved.multiparts, m)
	}
	slices.SortFunc(saved.multiparts, func(a, b blobs.Multipart) int { return strings.Compare(a.ID, b.ID) })
	return saved
}

func (s *savedScene) restoreState(t testing.TB) *kv.Store {
	state, err := kv.OpenMemory()
	requireNoError(t, err)
	batch := state.Batch()
	for _, row := range s.rows {
		requireNoError(t, batch.Set(row.key, row.value))
	}
	requireNoError(t, batch.Commit())
	return state
}

// restoreStore writes each object at its original time. A multipart upload gets one part of zeros: the collector reads no parts.
func (s *savedScene) restoreStore(t testing.TB) *mem.Store {
	store := mem.New(partSize)
	for _, m := range s.multiparts {
		name, _, err := blobs.ParseKey(m.Key)
		requireNoError(t, err)
		w, err := store.Writer(t.Context(), blobs.Attempt{Name: name, PartBase: 1, Length: partSize})
		requireNoError(t, err)
		_, err = w.Write(make([]byte, partSize))
		requireNoError(t, err)
		progress, err := w.Save(t.Context())
		requireNoError(t, err)
		if progress.MultipartID != m.ID || !m.Initiated.Equal(time.Now()) {
			t.Fatalf("the copy of %+v has the ID %s and the time %v", m, progress.MultipartID, time.Now())
		}
	}
	for _, o := range s.objects {
		time.Sleep(time.Until(o.Modified))
		requireNoError(t, store.PutKey(t.Context(), o.Key, o.Size, bytes.NewReader(o.data)))
	}
	return store
}

func requireNoError(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}
