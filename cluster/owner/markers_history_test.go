package owner

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestOldNumbersOfASeriesAreDeletedAndNeverWinAgain(t *testing.T) {
	const id, last = "s", 4*blockSize + 5
	ctx, archive := t.Context(), newWeakStore(true, false).store.Archive()
	writer := newSeries(archive)
	for n := uint64(1); n <= last; n++ {
		if _, err := writer.create(ctx, id, n, fmt.Append(nil, n)); err != nil {
			t.Fatal(err)
		}
	}
	objects := 0
	for range archive.List(ctx, targetPrefix+id, "") {
		objects++
	}
	if want := 2 + blockSize + 6; objects != want { // two old checkpoints, the previous block and the current one
		t.Errorf("the series has %d objects, want %d", objects, want)
	}
	for _, seen := range []uint64{1, 2, blockSize - 2, blockSize - 1, blockSize, 3*blockSize - 2, 3 * blockSize} {
		suspended := newSeries(archive)
		if _, err := suspended.replace(ctx, id, fmt.Sprint(seen), []byte("late")); !errors.Is(err, blobs.ErrChanged) {
			t.Errorf("a writer that had read %d got %v", seen, err)
		}
		for _, known := range []uint64{0, seen, seen + 1} {
			suspended.remember(id, known)
			if body, version, err := suspended.newest(ctx, id); err != nil || version != fmt.Sprint(last) || string(body) != version {
				t.Errorf("a reader that had read %d got %q at %s: %v", known, body, version, err)
			}
		}
	}
}

func TestMarkerThatReplacedAPointerGetsAnIndexAgain(t *testing.T) {
	for name, l := range map[string]*Location{"with a location": newLocation("here"), "without": nil} {
		t.Run(name, func(t *testing.T) {
			s := newWeakStore(true, true)
			mustBootstrap(t, s.open(newLocation("here")), "one")
			earlier := MarkIn(s, slog.Default()) // An earlier release does not follow the pointer, and keeps its index.
			o, version, err := earlier.read(t.Context())
			if o.Incarnation = 1; err == nil {
				_, err = earlier.replace(t.Context(), o, version)
			}
			if err != nil {
				t.Fatal(err)
			}
			m := markerFor(s.open(l), clusterNamed("one"))
			expectHeld(t, m, commandAdvice)
			plan, err := m.JudgeAdoption(t.Context(), "", nil)
			if err != nil || !plan.Search {
				t.Fatalf("the plan must search for the layers: %+v, %v", plan, err)
			}
			if seen, err := m.Adopt(t.Context(), plan, 7); err != nil || seen.Ownership.SweptThrough != 7 {
				t.Errorf("the index is %d, want 7: %v", seen.Ownership.SweptThrough, err)
			}
			expectDeletes(t, m, 8)
		})
	}
}

func TestWatchFindsTheCurrentOwnerBehindAPointer(t *testing.T) {
	s, l := newWeakStore(false, false), newLocation("here")
	mustBootstrap(t, s.open(l), "one")
	mustTakeOwnership(t, markerFor(s.open(l), clusterNamed("three")), "one")
	for want, location := range map[string]*Location{"three": l, "one": nil} {
		w := NewWatch(Store{Objects: s, Markers: s.open(location), Heard: func(error) {}, NoBucket: func(error) bool { return false }},
			Cluster{Ours: func() ([]string, error) { return []string{"three", "two"}, nil }}, slog.Default())
		if sight, err := w.observe(t.Context(), w.store.Load(), nil); err != nil || sight.owner != want {
			t.Errorf("the watch sees the owner %q, want %s: %v", sight.owner, want, err)
		}
	}
}
