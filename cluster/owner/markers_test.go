package owner

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// weakStore is a bucket in memory whose conditions can be switched off while it is in use.
type weakStore struct {
	store                       *mem.Store
	ignoresAbsent, ignoresMatch atomic.Bool
	requests                    atomic.Int64
	// beforePut, if set, is called once, before the next write to a name that starts with its prefix.
	beforePut atomic.Pointer[putHook]
	// overwriting makes an overwrite of the archive atomic for its readers.
	overwriting sync.RWMutex
}

type putHook struct {
	prefix string
	run    func() error
}

func newWeakStore(absent, match bool) *weakStore {
	s := &weakStore{store: mem.New(0)}
	s.enforce(absent, match)
	return s
}

func (s *weakStore) enforce(absent, match bool) {
	s.ignoresAbsent.Store(!absent)
	s.ignoresMatch.Store(!match)
}

func (s *weakStore) hook(name string) error {
	if h := s.beforePut.Load(); h != nil && strings.HasPrefix(name, h.prefix) && name != seriesProbeName && s.beforePut.CompareAndSwap(h, nil) {
		return h.run()
	}
	return nil
}

func (s *weakStore) Get(ctx context.Context, name string) ([]byte, string, error) {
	s.requests.Add(1)
	return s.store.Get(ctx, name)
}

func (s *weakStore) PutIfAbsent(ctx context.Context, name string, body []byte) (string, error) {
	if err := s.hook(name); err != nil {
		return "", err
	}
	if s.ignoresAbsent.Load() {
		return s.overwrite(ctx, name, body)
	}
	return s.store.PutIfAbsent(ctx, name, body)
}

func (s *weakStore) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	if err := s.hook(name); err != nil {
		return "", err
	}
	if s.ignoresMatch.Load() {
		return s.overwrite(ctx, name, body)
	}
	return s.store.PutIfMatch(ctx, name, body, version)
}

func (s *weakStore) overwrite(ctx context.Context, name string, body []byte) (string, error) {
	for {
		_, version, err := s.store.Get(ctx, name)
		if err == nil {
			version, err = s.store.PutIfMatch(ctx, name, body, version)
		} else {
			version, err = s.store.PutIfAbsent(ctx, name, body)
		}
		if !errors.Is(err, blobs.ErrChanged) && !errors.Is(err, blobs.ErrExists) {
			return version, err
		}
	}
}

// weakArchive is the archive of a weakStore.
type weakArchive struct {
	blobs.Archive
	s *weakStore
}

func (a weakArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := a.s.hook(name); err != nil {
		return err
	}
	if a.s.ignoresAbsent.Load() {
		a.s.overwriting.Lock()
		defer a.s.overwriting.Unlock()
		if err := a.Delete(ctx, name); err != nil {
			return err
		}
	}
	return a.Archive.Put(ctx, name, body)
}

func (a weakArchive) Get(ctx context.Context, name string) ([]byte, error) {
	a.s.requests.Add(1)
	a.s.overwriting.RLock()
	defer a.s.overwriting.RUnlock()
	return a.Archive.Get(ctx, name)
}

func (a weakArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for o, err := range a.Archive.List(ctx, prefix, after) {
			if a.s.requests.Add(1); !yield(o, err) { // as if each page had one object
				return
			}
		}
	}
}

// open returns the markers of s as a new process has them. location may be nil.
func (s *weakStore) open(location *Location) *Markers {
	return NewMarkers(MarkersConfig{
		Objects: s, Archive: weakArchive{s.store.Archive(), s}, Setting: "storage.marker", Location: location,
		Overwrite: func(ctx context.Context, name string, body []byte) error {
			_, err := s.overwrite(ctx, name, body)
			return err
		},
	})
}

func newLocation(name string) *Location {
	return &Location{Name: name, Markers: NewMarkers(MarkersConfig{Objects: mem.New(0)})}
}

func clusterNamed(name string) Ownership {
	return Ownership{Cluster: name, Epoch: "e" + name, Incarnation: 1}
}

// bootstrap claims the store for a new cluster.
func bootstrap(ctx context.Context, objects blobs.Objects, name string) (*HeldMark, error) {
	m := markerFor(objects, clusterNamed(name))
	return m, m.Claim(ctx, name, "e"+name)
}

func mustBootstrap(t *testing.T, objects blobs.Objects, name string) *HeldMark {
	t.Helper()
	m, err := bootstrap(t.Context(), objects, name)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func takeOwnership(ctx context.Context, m *HeldMark, from string) error {
	plan, err := m.JudgeAdoption(ctx, from, nil)
	if err == nil && !plan.Needless {
		_, err = m.Adopt(ctx, plan, 0)
	}
	return err
}

func mustTakeOwnership(t *testing.T, m *HeldMark, from string) {
	t.Helper()
	if err := takeOwnership(t.Context(), m, from); err != nil {
		t.Fatal(err)
	}
	expectDeletes(t, m, 0)
}

func expectDeletes(t *testing.T, m *HeldMark, through uint64) {
	t.Helper()
	if err := m.Raise(t.Context(), through); err != nil {
		t.Fatalf("the owner may not delete: %v", err)
	}
}

// expectHeld checks that m authorizes no delete, and that its status contains each text.
func expectHeld(t *testing.T, m *HeldMark, texts ...string) {
	t.Helper()
	if err := m.Raise(t.Context(), 0); !errors.Is(err, ErrNotOwner) {
		t.Fatalf("Raise = %v, want ErrNotOwner", err)
	}
	for _, text := range texts {
		if problem := m.Last().Problem(); !strings.Contains(problem, text) {
			t.Errorf("the status lacks %q: %s", text, problem)
		}
	}
}

const (
	settingAdvice = "storage.marker.filesystem.rootdirectory"
	commandAdvice = "run: pontoon gc take-ownership"
)

// expectOneWinner calls fn concurrently for several clusters, and checks that it succeeds for the one that may delete afterwards.
func expectOneWinner(t *testing.T, open func() *Markers, fn func(m *HeldMark, name string) error) {
	t.Helper()
	marks, results := make([]*HeldMark, 6), make([]error, 6)
	var racing sync.WaitGroup
	for i := range marks {
		name := fmt.Sprint("c", i)
		marks[i] = markerFor(open(), clusterNamed(name))
		racing.Go(func() { results[i] = fn(marks[i], name) })
	}
	racing.Wait()
	winners := 0
	for i, m := range marks {
		deletes := m.Raise(t.Context(), 5) == nil
		if deletes != (results[i] == nil) {
			t.Errorf("cluster %d: got %v, but may delete: %v", i, results[i], deletes)
		}
		if deletes {
			winners++
		}
	}
	if winners != 1 {
		t.Errorf("%d clusters own the store", winners)
	}
}

func TestOneOfSimultaneousFirstStartsOwnsASeries(t *testing.T) {
	for range 20 {
		s := newWeakStore(true, false)
		expectOneWinner(t, func() *Markers { return s.open(nil) }, func(m *HeldMark, name string) error { return m.Claim(t.Context(), name, "e"+name) })
	}
}

func TestOneOfSimultaneousTakeoversOwnsTheStore(t *testing.T) {
	for name, prepare := range map[string]func() (s *weakStore, first blobs.Objects, l *Location){
		"in a series": func() (*weakStore, blobs.Objects, *Location) {
			s := newWeakStore(true, false)
			return s, s.open(nil), nil
		},
		"moving to a series": func() (*weakStore, blobs.Objects, *Location) { s := newWeakStore(true, false); return s, s, nil },
		"in a location": func() (*weakStore, blobs.Objects, *Location) {
			s, l := newWeakStore(false, false), newLocation("here")
			return s, s.open(l), l
		},
		"moving to a location": func() (*weakStore, blobs.Objects, *Location) {
			s := newWeakStore(false, false)
			return s, s, newLocation("here")
		},
		"moving from a series to a location": func() (*weakStore, blobs.Objects, *Location) {
			s := newWeakStore(true, false)
			return s, s.open(nil), newLocation("here")
		},
	} {
		t.Run(name, func(t *testing.T) {
			for range 20 {
				s, first, l := prepare()
				mustBootstrap(t, first, "old")
				expectOneWinner(t, func() *Markers { return s.open(l) }, func(m *HeldMark, _ string) error { return takeOwnership(t.Context(), m, "old") })
			}
		})
	}
}

func TestSweepDuringATakeoverMakesItFail(t *testing.T) {
	for name, c := range map[string]struct {
		match  bool
		l      *Location
		before string
	}{
		"series":                      {false, nil, targetPrefix},
		"from a series to a location": {false, newLocation("here"), targetPrefix},
		"from in place to a location": {true, newLocation("here"), MarkName},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWeakStore(true, c.match)
			old, taker := mustBootstrap(t, s.open(nil), "old"), markerFor(s.open(c.l), clusterNamed("new"))
			s.beforePut.Store(&putHook{c.before, func() error { return old.Raise(t.Context(), 7) }})
			wantError(t, "take ownership", takeOwnership(t.Context(), taker, "old"), metav1.Kind_KIND_CONFLICT, "still collecting")
			expectHeld(t, taker)
			mustTakeOwnership(t, taker, "old")
			expectHeld(t, old)
			if got := taker.Last().Ownership.SweptThrough; got != 7 {
				t.Errorf("the index is %d, want 7", got)
			}
		})
	}
}

func TestSecondMoveLosesBeforeTheFirstHasWrittenItsPointer(t *testing.T) {
	s := newWeakStore(true, false)
	mustBootstrap(t, s, "old")
	first, second := markerFor(s.open(nil), clusterNamed("first")), markerFor(s.open(nil), clusterNamed("second"))
	var secondErr error
	s.beforePut.Store(&putHook{MarkName, func() error { secondErr = takeOwnership(t.Context(), second, "old"); return nil }})
	mustTakeOwnership(t, first, "old")
	wantError(t, "the second takeover", secondErr, metav1.Kind_KIND_CONFLICT, "changed in the meantime")
	expectHeld(t, second, "belongs to cluster first")
}

func TestInterruptedMoveIsFinishedByTheNextAttempt(t *testing.T) {
	s := newWeakStore(true, false)
	mustBootstrap(t, s, "one")
	m := markerFor(s.open(nil), clusterNamed("one"))
	s.beforePut.Store(&putHook{MarkName, func() error { return blobs.ErrUnavailable }})
	wantError(t, "take ownership", takeOwnership(t.Context(), m, ""), metav1.Kind_KIND_UNAVAILABLE, "try again")
	expectHeld(t, m, commandAdvice)
	mustTakeOwnership(t, m, "")
}

func TestReadingALongSeriesIsCheap(t *testing.T) {
	s := newWeakStore(true, false)
	m, behind := mustBootstrap(t, s.open(nil), "one"), markerFor(s.open(nil), clusterNamed("one"))
	expectDeletes(t, behind, 1)
	for index := range uint64(500) {
		expectDeletes(t, m, index+1)
	}
	read := func(name string, objects blobs.Objects, limit int64) {
		s.requests.Store(0)
		o, err := MarkIn(objects, slog.Default()).Read(t.Context())
		if n := s.requests.Load(); err != nil || o.SweptThrough != 500 || n > limit {
			t.Errorf("%s: index %d, %v, in %d requests; want 500 in at most %d", name, o.SweptThrough, err, n, limit)
		}
	}
	read("the writer", m.objects, 4)
	read("a new process", s.open(nil), 5)
	stale := markerFor(s.open(nil), clusterNamed("one"))
	stale.protector.(*Markers).series.known = behind.protector.(*Markers).series.known
	for id := range stale.protector.(*Markers).series.known { // as a lifecycle rule would
		if err := s.store.Archive().Delete(t.Context(), seriesName(id, 1), seriesName(id, 2), seriesName(id, 3)); err != nil {
			t.Fatal(err)
		}
	}
	read("a process whose last number was deleted", stale.objects, 8)
	for id := range stale.protector.(*Markers).series.known {
		stale.protector.(*Markers).series.known[id] = 10
	}
	read("a process that is far behind", stale.objects, 7)
}

func TestSeriesStopsWhenTheStoreStartsToOverwrite(t *testing.T) {
	for _, duringWrite := range []bool{false, true} {
		s := newWeakStore(true, false)
		m := mustBootstrap(t, s.open(nil), "one")
		expectDeletes(t, m, 3)
		if duringWrite {
			s.beforePut.Store(&putHook{targetPrefix, func() error { s.enforce(false, false); return nil }})
			if err := m.Raise(t.Context(), 4); !errors.Is(err, ErrNotOwner) {
				t.Errorf("a write without the condition authorized deletes: %v", err)
			}
		}
		s.enforce(false, false)
		expectHeld(t, m, settingAdvice, commandAdvice)
		expectHeld(t, markerFor(s.open(nil), clusterNamed("one")), settingAdvice)
		wantError(t, "take ownership", takeOwnership(t.Context(), m, ""), metav1.Kind_KIND_UNSUPPORTED, settingAdvice)

		m = markerFor(s.open(newLocation("here")), clusterNamed("one"))
		expectHeld(t, m, commandAdvice)
		mustTakeOwnership(t, m, "")
		if got := m.Last().Ownership.SweptThrough; got < 3 {
			t.Errorf("the index fell to %d", got)
		}
	}
}

func TestDifferentlyConfiguredClusterDeletesNothing(t *testing.T) {
	s, l := newWeakStore(false, false), newLocation("here")
	one := mustBootstrap(t, s.open(l), "one")
	expectDeletes(t, one, 9)
	pointer, _, _ := s.Get(t.Context(), MarkName)
	for _, upgraded := range []bool{false, true} {
		s.enforce(upgraded, upgraded)
		for advice, other := range map[string]*Location{
			"set storage.marker to that location": nil, "correct that setting": newLocation("there"), "does not find it there": newLocation("here"),
		} {
			if _, err := bootstrap(t.Context(), s.open(other), "two"); err == nil || !strings.Contains(err.Error(), "belongs to cluster one") {
				t.Errorf("%s: a second cluster got %v", advice, err)
			}
			for _, name := range []string{"one", "two"} {
				m := markerFor(s.open(other), clusterNamed(name))
				expectHeld(t, m, advice, `"here"`, commandAdvice)
				wantError(t, "take ownership", takeOwnership(t.Context(), m, "one"), metav1.Kind_KIND_UNSUPPORTED, advice)
				if why, err := m.Unproven(t.Context(), &metav1.System{ClusterId: "one", Epoch: "eone", Incarnation: 1}, 100); err != nil || why == "" {
					t.Errorf("a restore must search for the layers: %q, %v", why, err)
				}
			}
		}
	}
	expectDeletes(t, one, 10)
	now, _, _ := s.Get(t.Context(), MarkName)
	// Earlier releases and Watch read the pointer as a marker.
	o, err := parseOwnership(now)
	if !slices.Equal(now, pointer) || err != nil || o.Cluster != "one" || o.relationTo(clusterNamed("one")) != foreign || o.SweptThrough < 1<<62 {
		t.Errorf("the pointer was %s, and is %s", pointer, now)
	}
}

func TestExistingInstallationDeletesOnlyAfterTakingOwnership(t *testing.T) {
	for name, c := range map[string]struct {
		absent, marked bool
		l              *Location
	}{
		"OSS": {true, false, nil}, "COS": {true, true, nil}, "B2": {false, false, newLocation("here")}, "Garage": {false, true, newLocation("here")},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWeakStore(c.absent, false)
			if c.marked {
				mustBootstrap(t, s, "one")
			}
			if c.l != nil {
				expectHeld(t, markerFor(s.open(nil), clusterNamed("one")), settingAdvice, commandAdvice)
			}
			m := markerFor(s.open(c.l), clusterNamed("one"))
			expectHeld(t, m, commandAdvice)
			mustTakeOwnership(t, m, "")
			expectDeletes(t, markerFor(s.open(c.l), clusterNamed("one")), 4)
		})
	}
}

func TestUpgradedStoreKeepsOneOwner(t *testing.T) {
	t.Run("a series stays in use", func(t *testing.T) {
		s := newWeakStore(true, false)
		one := mustBootstrap(t, s.open(nil), "one")
		s.enforce(true, true)
		two, err := bootstrap(t.Context(), s.open(nil), "two")
		if err == nil {
			t.Error("a second cluster claimed the store")
		}
		mustTakeOwnership(t, two, "one")
		expectHeld(t, one, "belongs to cluster two")
	})
	t.Run("first starts with different mechanisms", func(t *testing.T) {
		s := newWeakStore(true, false)
		early := s.open(nil)
		if inPlace, err := early.KeptInPlace(t.Context()); inPlace || err != nil {
			t.Fatal(inPlace, err)
		}
		s.enforce(true, true)
		var two *HeldMark
		s.beforePut.Store(&putHook{MarkName, func() (err error) { two, err = bootstrap(t.Context(), s.open(nil), "two"); return err }})
		one, err := bootstrap(t.Context(), early, "one")
		if err == nil {
			t.Error("both clusters claimed the store")
		}
		expectHeld(t, one, "belongs to cluster two")
		mustTakeOwnership(t, two, "")
	})
	t.Run("deleting does not start by itself", func(t *testing.T) {
		s := newWeakStore(false, false)
		before := mustBootstrap(t, s.open(nil), "one")
		s.enforce(true, true)
		expectHeld(t, before, settingAdvice) // A repeated test could pass by chance.
		for range 2 {
			expectHeld(t, markerFor(s.open(nil), clusterNamed("one")), "used to ignore", commandAdvice)
		}
		mustTakeOwnership(t, markerFor(s.open(nil), clusterNamed("one")), "")
		expectDeletes(t, markerFor(s.open(nil), clusterNamed("one")), 0)
	})
}

func TestMarkerLocationIsTestedToo(t *testing.T) {
	s := newWeakStore(false, false)
	_, err := bootstrap(t.Context(), s.open(&Location{Name: "weak", Markers: newWeakStore(false, false).open(nil)}), "one")
	if err == nil || !strings.Contains(err.Error(), "storage.marker (weak)") {
		t.Errorf("a location without conditions: %v", err)
	}
	createOnly := newWeakStore(true, false)
	m := mustBootstrap(t, s.open(&Location{Name: "series", Markers: createOnly.open(nil)}), "one")
	expectDeletes(t, m, 2)
	createOnly.enforce(false, false)
	expectHeld(t, m, "storage.marker (series)")
}

func TestInvalidPointerHasNoOwner(t *testing.T) {
	for _, body := range []string{`{"cluster":"one","epoch":"eone","incarnation":1,"pointer":{}}`, `{"pointer":{"id":"../x"}}`, `{"pointer":{"id":"gone"}}`} {
		s := newWeakStore(true, true)
		if _, err := s.PutIfAbsent(t.Context(), MarkName, []byte(body)); err != nil {
			t.Fatal(err)
		}
		m := markerFor(s.open(nil), clusterNamed("one"))
		expectHeld(t, m)
		if takeOwnership(t.Context(), m, "") == nil {
			t.Errorf("%s was replaced", body)
		}
	}
}

func TestTheAdviceForARegionNamesNoUnknownSetting(t *testing.T) {
	if advice := locationAdvice("regions.1.marker").Error(); strings.Contains(advice, "regions.1") {
		t.Error(advice)
	}
}
