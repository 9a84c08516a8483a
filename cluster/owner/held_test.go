package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forEachStore runs a test against each kind of store, including a real S3 server.
func forEachStore(t *testing.T, test func(t *testing.T, objects blobs.Objects)) {
	t.Run("mem", func(t *testing.T) { test(t, mem.New(0)) })
	t.Run("fs", func(t *testing.T) {
		s, err := fs.Open(t.Context(), fs.Config{Root: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		test(t, s)
	})
	t.Run("s3", func(t *testing.T) {
		server := blobstest.StartS3(t)
		s, err := s3.Open(t.Context(), s3.Config{RegionEndpoint: server.Endpoint, Bucket: server.Bucket,
			AccessKey: server.AccessKey, SecretKey: server.SecretKey, ForcePathStyle: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		test(t, s)
	})
}

// markerFor returns a store's marker as used by the given cluster.
func markerFor(objects blobs.Objects, self Ownership) *HeldMark {
	return NewHeldMark(objects, func(context.Context) (Ownership, error) { return self, nil }, slog.New(slog.DiscardHandler))
}

func ownerAt(incarnation uint64, name string) Ownership {
	return Ownership{Cluster: "one", Epoch: "e1", Incarnation: incarnation, Life: name}
}

// expectMarker fails the test unless the marker has these values.
func expectMarker(t *testing.T, objects blobs.Objects, cluster string, incarnation, swept uint64) {
	t.Helper()
	o, _, err := Mark{objects: objects}.read(t.Context())
	if err != nil || o.Cluster != cluster || o.Incarnation != incarnation || o.SweptThrough != swept {
		t.Errorf("the mark says %+v, %v; expected cluster %s, incarnation %d, swept through %d", o, err, cluster, incarnation, swept)
	}
}

func claim(t *testing.T, objects blobs.Objects) {
	t.Helper()
	if err := (Mark{objects, slog.New(slog.DiscardHandler)}).Claim(t.Context(), "one", "e1"); err != nil {
		t.Fatal(err)
	}
}

//test:check
func TestSweptIndexNeverDecreases(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		claim(t, objects)
		m := markerFor(objects, ownerAt(1, ""))
		for _, step := range [][2]uint64{{0, 0}, {7, 7}, {5, 7}, {0, 7}, {9, 9}} {
			if err := m.Raise(t.Context(), step[0]); err != nil {
				t.Fatal(err)
			}
			expectMarker(t, objects, "one", 1, step[1])
		}
	})
}

//test:check
func TestOnlyTheOwnerMayDelete(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		if err := markerFor(objects, ownerAt(1, "")).Raise(t.Context(), 0); !errors.Is(err, ErrNotOwner) || !strings.Contains(err.Error(), "no ownership marker") {
			t.Errorf("without a mark: %v", err)
		}
		claim(t, objects)
		for name, self := range map[string]Ownership{
			"another cluster": {Cluster: "two", Epoch: "e1", Incarnation: 1},
			"another epoch":   {Cluster: "one", Epoch: "e2", Incarnation: 1},
			"an older life":   ownerAt(0, ""),
			"a restored one":  {Cluster: "two", Epoch: "e2", Incarnation: 2, Life: "x"},
			"an apart life":   ownerAt(1, "x"),
		} {
			for _, index := range []uint64{0, 99} {
				if err := markerFor(objects, self).Raise(t.Context(), index); !errors.Is(err, ErrNotOwner) {
					t.Errorf("%s, index %d: got %v", name, index, err)
				}
			}
		}
		expectMarker(t, objects, "one", 1, 0)
	})
}

//test:check
func TestOnlyOneOfTwoRecoveriesOwnsTheStore(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		claim(t, objects)
		before, a, b := markerFor(objects, ownerAt(1, "")), markerFor(objects, ownerAt(2, "a")), markerFor(objects, ownerAt(2, "b"))
		if err := before.Raise(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		if err := a.Raise(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		expectMarker(t, objects, "one", 2, 5)
		again := markerFor(objects, ownerAt(3, "b.c")) // a second recovery of b still does not descend from the marker's owner
		for name, m := range map[string]*HeldMark{"left behind": before, "the other": b, "the other, recovered again": again} {
			if err := m.Raise(t.Context(), 9); !errors.Is(err, ErrNotOwner) || !strings.Contains(err.Error(), "recovered in two places") {
				t.Errorf("%s: got %v", name, err)
			}
		}
		expectMarker(t, objects, "one", 2, 5)
		if err := markerFor(objects, ownerAt(3, "a.d")).Raise(t.Context(), 1); err != nil {
			t.Errorf("recovered from the owner: %v", err)
		}
		expectMarker(t, objects, "one", 3, 5)
	})
}

// TestMarkerTakeoverIsLogged covers a recovery, which may restore a state that needs keys that lost log entries had
// deleted. No row records that, so it must be logged. A marker of the first release has no incarnation and does not
// indicate a recovery.
func TestMarkerTakeoverIsLogged(t *testing.T) {
	for name, test := range map[string]struct {
		mark Ownership
		says string
	}{
		"recovered, and swept before": {Ownership{Cluster: "one", Epoch: "e1", Incarnation: 1, SweptThrough: 7}, "gc verify --mark-lost"},
		"recovered":                   {Ownership{Cluster: "one", Epoch: "e1", Incarnation: 1}, "after a recovery"},
		"upgraded":                    {Ownership{Cluster: "one", Epoch: "e1"}, "of an earlier release"},
	} {
		store, text := mem.New(0), &strings.Builder{}
		body, err := test.mark.encode("x")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.PutIfAbsent(t.Context(), MarkName, body); err != nil {
			t.Fatal(err)
		}
		m := markerFor(store, ownerAt(2, "a"))
		m.log = slog.New(slog.NewTextHandler(text, nil))
		if err := m.Raise(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), test.says) || test.says != "after a recovery" && strings.Contains(text.String(), "took over the ownership marker after a recovery\"") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

// TestConcurrentRaisesHaveOneWinnerAndLoseNoIndex lets several leaders of two incarnations raise the marker concurrently.
// Only one incarnation takes over, and no acknowledged index is lost.
//
//test:check
func TestConcurrentRaisesHaveOneWinnerAndLoseNoIndex(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		claim(t, objects)
		lives := []Ownership{ownerAt(2, "a"), ownerAt(2, "b")}
		errs := make([][]error, len(lives))
		var all sync.WaitGroup
		for i, self := range lives {
			errs[i] = make([]error, 4)
			for j := range errs[i] {
				all.Go(func() { errs[i][j] = markerFor(objects, self).Raise(t.Context(), uint64(10*j+1)) })
			}
		}
		all.Wait()
		o, _, err := Mark{objects: objects}.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i, self := range lives {
			for j, err := range errs[i] {
				switch {
				case o.relationTo(self) != ours && !errors.Is(err, ErrNotOwner):
					t.Errorf("life %s, raise %d: got %v, but the mark is of %s", self.Life, j, err, o.Life)
				case o.relationTo(self) == ours && err == nil && o.SweptThrough < uint64(10*j+1):
					t.Errorf("life %s was told that %d is swept, the mark says %d", self.Life, 10*j+1, o.SweptThrough)
				case o.relationTo(self) == ours && errors.Is(err, ErrNotOwner):
					t.Errorf("life %s owns the mark and was told %v", self.Life, err)
				}
			}
		}
	})
}

// interceptedStore lets a test intercept conditional writes.
type interceptedStore struct {
	blobs.Objects
	absent func(ctx context.Context, name string, body []byte) (string, error)
	match  func(ctx context.Context, name string, body []byte, version string) (string, error)
}

func (s interceptedStore) PutIfAbsent(ctx context.Context, name string, body []byte) (string, error) {
	if s.absent != nil && name != MarkName {
		return s.absent(ctx, name, body)
	}
	return s.Objects.PutIfAbsent(ctx, name, body)
}

func (s interceptedStore) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	if s.match != nil && (name == MarkName || s.absent != nil) {
		return s.match(ctx, name, body, version)
	}
	return s.Objects.PutIfMatch(ctx, name, body, version)
}

func TestRaiseRecoversFromLostResponse(t *testing.T) {
	for _, effect := range []bool{true, false} {
		store := mem.New(0)
		claim(t, store)
		calls := 0
		lossy := interceptedStore{Objects: store, match: func(ctx context.Context, name string, body []byte, version string) (string, error) {
			if calls++; calls > 1 {
				return store.PutIfMatch(ctx, name, body, version)
			}
			if effect {
				if _, err := store.PutIfMatch(ctx, name, body, version); err != nil {
					t.Error(err)
				}
			}
			return "", fmt.Errorf("the answer is lost: %w", blobs.ErrUnavailable)
		}}
		if err := markerFor(lossy, ownerAt(1, "")).Raise(t.Context(), 4); err != nil {
			t.Errorf("effect %v: %v", effect, err)
		}
		expectMarker(t, store, "one", 1, 4)
	}
}

// TestDelayedMarkerWriteHasNoEffect checks that a delayed write fails even if the marker has changed and changed back,
// although S3 versions are checksums of the content.
//
//test:check
func TestDelayedMarkerWriteHasNoEffect(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		claim(t, objects)
		self := ownerAt(1, "")
		m := markerFor(objects, self)
		if err := m.Raise(t.Context(), 4); err != nil {
			t.Fatal(err)
		}
		_, version, err := m.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		other := Ownership{Cluster: "two", Epoch: "e2", Incarnation: 1, SweptThrough: 4}
		self.SweptThrough = 4
		for _, o := range []Ownership{other, self} { // changes the marker and restores its original values
			_, now, err := m.read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := m.replace(t.Context(), o, now); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := m.replace(t.Context(), other, version); !errors.Is(err, blobs.ErrChanged) {
			t.Errorf("the late write: got %v", err)
		}
		expectMarker(t, objects, "one", 1, 4)
	})
}

func TestDeletionRequiresWorkingConditionalWrites(t *testing.T) {
	store := mem.New(0)
	claim(t, store)
	accept := func(context.Context, string, []byte) (string, error) { return "1", nil }
	exists := func(context.Context, string, []byte) (string, error) { return "", blobs.ErrExists }
	take := func(context.Context, string, []byte, string) (string, error) { return "2", nil }
	lacks := func(context.Context, string, []byte) (string, error) { return "", blobs.ErrUnsupported }
	for name, s := range map[string]interceptedStore{
		"if absent": {Objects: store, absent: accept}, "if it matches": {Objects: store, absent: exists, match: take},
		"does not support conditional writes": {Objects: store, absent: lacks},
	} {
		if err := markerFor(s, ownerAt(1, "")).Raise(t.Context(), 0); !errors.Is(err, ErrNotOwner) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if err := markerFor(nil, ownerAt(1, "")).Raise(t.Context(), 0); !errors.Is(err, ErrNotOwner) {
		t.Errorf("without objects: got %v", err)
	}
	if err := markerFor(unavailableStore{store}, ownerAt(1, "")).Raise(t.Context(), 0); err == nil || errors.Is(err, ErrNotOwner) {
		t.Errorf("a store that does not answer: got %v", err)
	}
}

//test:check
func TestTakingOwnershipRequiresNamingTheOwner(t *testing.T) {
	forEachStore(t, func(t *testing.T, objects blobs.Objects) {
		restored := &metav1.Restored{ClusterId: "one", Epoch: "e1", Incarnation: 1, Index: 10}
		newer := markerFor(objects, Ownership{Cluster: "two", Epoch: "e2", Incarnation: 2})
		old := markerFor(objects, ownerAt(1, ""))
		claim(t, objects)
		if err := old.Raise(t.Context(), 8); err != nil {
			t.Fatal(err)
		}
		for from, want := range map[string]string{"": "belongs to cluster one: .* --from one", "three": "got the previous owner three, but the store belongs to cluster one"} {
			_, err := newer.JudgeAdoption(t.Context(), from, restored)
			wantError(t, from, err, metav1.Kind_KIND_CONFLICT, want)
		}
		a, err := newer.JudgeAdoption(t.Context(), "one", restored)
		if err != nil || a.Search || a.Needless {
			t.Fatalf("got %+v, %v", a, err)
		}
		if _, err := newer.Adopt(t.Context(), a, 99); err != nil {
			t.Fatal(err)
		}
		expectMarker(t, objects, "two", 2, 8)
		if err := old.Raise(t.Context(), 8); !errors.Is(err, ErrNotOwner) {
			t.Errorf("the old owner: got %v", err)
		}
		if err := newer.Raise(t.Context(), 1<<32); err != nil {
			t.Error(err)
		}
		if a, err := newer.JudgeAdoption(t.Context(), "", restored); err != nil || !a.Needless {
			t.Errorf("once more: got %+v, %v", a, err)
		}
		// To take the store back, the old owner must first check every layer, because the new owner has swept.
		if a, err := old.JudgeAdoption(t.Context(), "two", nil); err != nil || !a.Search {
			t.Errorf("back: got %+v, %v", a, err)
		}
	})
}

// TestMayBeSwept checks when layers must be searched for. None can be missing only if the cluster was restored from the
// owner, at or above the index up to which the owner has swept.
func TestMayBeSwept(t *testing.T) {
	restored := &metav1.Restored{ClusterId: "one", Epoch: "e1", Incarnation: 2, Index: 10}
	seen := func(cluster, epoch string, swept uint64) MarkSeen {
		return MarkSeen{Ownership: Ownership{Cluster: cluster, Epoch: epoch, Incarnation: 2, SweptThrough: swept}}
	}
	ofLife := func(incarnation, swept uint64) MarkSeen {
		s := seen("one", "e1", swept)
		s.Ownership.Incarnation = incarnation
		return s
	}
	for name, test := range map[string]struct {
		seen     MarkSeen
		restored *metav1.Restored
		want     bool
	}{
		"swept below the point": {seen("one", "e1", 9), restored, false}, "at the point": {seen("one", "e1", 10), restored, false},
		"above the point": {seen("one", "e1", 11), restored, true}, "another owner": {seen("three", "e1", 9), restored, true},
		"another epoch": {seen("one", "e3", 9), restored, true}, "never restored": {seen("one", "e1", 0), nil, true},
		"no mark": {MarkSeen{Missing: true}, restored, true},
		"recovered since, and swept by its new log":      {ofLife(3, 9), restored, true},
		"recovered since, and nothing was swept":         {ofLife(3, 0), restored, false},
		"swept before the recovery that was restored":    {ofLife(1, 9), restored, true},
		"a mark of the first release, which never swept": {ofLife(0, 0), restored, false},
	} {
		if got := mayBeSwept(test.seen, test.restored); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// TestTakingOwnershipFailsAfterConcurrentSweep lets the old owner sweep during the search for layers, which invalidates
// the plan.
func TestTakingOwnershipFailsAfterConcurrentSweep(t *testing.T) {
	store := mem.New(0)
	claim(t, store)
	restored := &metav1.Restored{ClusterId: "one", Epoch: "e1", Incarnation: 1, Index: 10}
	newer := markerFor(store, Ownership{Cluster: "two", Epoch: "e2", Incarnation: 2})
	a, err := newer.JudgeAdoption(t.Context(), "one", restored)
	if err != nil {
		t.Fatal(err)
	}
	if err := markerFor(store, ownerAt(1, "")).Raise(t.Context(), 11); err != nil {
		t.Fatal(err)
	}
	_, err = newer.Adopt(t.Context(), a, 0)
	wantError(t, "adopt", err, metav1.Kind_KIND_CONFLICT, "changed in the meantime")
	expectMarker(t, store, "one", 1, 11)
	if a, err := newer.JudgeAdoption(t.Context(), "one", restored); err != nil || !a.Search {
		t.Errorf("swept above the point of the restore: got %+v, %v", a, err)
	}
}

func TestLostMarkerIsRecreatedWithGivenIndex(t *testing.T) {
	store := mem.New(0)
	m := markerFor(store, ownerAt(2, "a"))
	_, err := m.JudgeAdoption(t.Context(), "one", nil)
	wantError(t, "from", err, metav1.Kind_KIND_CONFLICT, "has no ownership marker: omit it")
	a, err := m.JudgeAdoption(t.Context(), "", nil)
	if err != nil || !a.Search {
		t.Fatalf("got %+v, %v", a, err)
	}
	if _, err := m.Adopt(t.Context(), a, 42); err != nil {
		t.Fatal(err)
	}
	expectMarker(t, store, "one", 2, 42)
	if _, err := m.Adopt(t.Context(), a, 42); meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
		t.Errorf("once more, as it was judged: got %v", err)
	}
}

// TestTakingOwnershipCanBeRetried loses the response to the marker write. A retry must find that the write has succeeded.
func TestTakingOwnershipCanBeRetried(t *testing.T) {
	store := mem.New(0)
	claim(t, store)
	lossy := interceptedStore{Objects: store, match: func(ctx context.Context, name string, body []byte, version string) (string, error) {
		if _, err := store.PutIfMatch(ctx, name, body, version); err != nil {
			t.Error(err)
		}
		return "", blobs.ErrUnavailable
	}}
	m := markerFor(lossy, Ownership{Cluster: "two", Epoch: "e2", Incarnation: 1})
	restored := &metav1.Restored{ClusterId: "one", Epoch: "e1", Index: 10}
	a, err := m.JudgeAdoption(t.Context(), "one", restored)
	if err != nil {
		t.Fatal(err)
	}
	_, err = m.Adopt(t.Context(), a, 0)
	wantError(t, "adopt", err, metav1.Kind_KIND_UNAVAILABLE, "safe to try again")
	if a, err := m.JudgeAdoption(t.Context(), "one", restored); err != nil || !a.Needless {
		t.Errorf("again: got %+v, %v", a, err)
	}
}

func TestCorruptMarkerHasNoOwner(t *testing.T) {
	store := mem.New(0)
	if _, err := store.PutIfAbsent(t.Context(), MarkName, []byte("{")); err != nil {
		t.Fatal(err)
	}
	m := markerFor(store, ownerAt(1, ""))
	if err := m.Raise(t.Context(), 0); !errors.Is(err, ErrNotOwner) {
		t.Errorf("raise: got %v", err)
	}
	if _, err := m.JudgeAdoption(t.Context(), "one", nil); meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED {
		t.Errorf("adopt: got %v", err)
	}
}

func TestFirstReleaseMarkerIsAccepted(t *testing.T) {
	store := mem.New(0)
	if _, err := store.PutIfAbsent(t.Context(), MarkName, []byte(`{"cluster":"one","epoch":"e1","swept_through":0}`)); err != nil {
		t.Fatal(err)
	}
	if err := markerFor(store, ownerAt(2, "a")).Raise(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	expectMarker(t, store, "one", 2, 3)
}

// wantError fails the test unless err has the given kind and matches the regular expression want.
func wantError(t *testing.T, operation string, err error, kind metav1.Kind, want string) {
	t.Helper()
	if meta.KindOf(err) != kind || !regexp.MustCompile(want).MatchString(err.Error()) {
		t.Errorf("%s: got %v, expected %s: %s", operation, err, kind, want)
	}
}

// FuzzOwnership checks that any marker content is either parsed completely or rejected as corrupt, and that a parsed
// marker round-trips.
func FuzzOwnership(f *testing.F) {
	for _, s := range []string{"", "{}", "null", `{"cluster":"one","epoch":"e1"}`, `{"cluster":"one","epoch":"e1","swept_through":-1}`,
		`{"cluster":"one","epoch":"e1","swept_through":18446744073709551615,"incarnation":2,"life":"a.b","turn":"x"}`, `{"Cluster":"one","EPOCH":"e1"}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		o, err := parseOwnership(body)
		if err != nil {
			if !errors.Is(err, blobs.ErrCorrupt) || o != (Ownership{}) {
				t.Fatalf("got %+v, %v", o, err)
			}
			return
		}
		written, err := o.encode(o.Turn)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parseOwnership(written); err != nil || again != o {
			t.Fatalf("%+v was written and read as %+v, %v", o, again, err)
		}
		if o.relationTo(o) != ours {
			t.Fatalf("%+v is not its own", o)
		}
	})
}

func TestNoTakeOwnershipAdviceWithoutConditionalWrites(t *testing.T) {
	accept := func(context.Context, string, []byte) (string, error) { return "1", nil }
	for name, objects := range map[string]blobs.Objects{"refuses conditions": unconditionalStore{}, "ignores conditions": interceptedStore{Objects: mem.New(0), absent: accept}} {
		s, err := markerFor(objects, ownerAt(1, "")).Look(t.Context())
		if err != nil || s.Held == nil || strings.Contains(s.Problem(), "gc take-ownership") {
			t.Errorf("%s: %v, %q", name, err, s.Problem())
		}
	}
}

func TestAdviceWarnsAgainstTakingOwnershipOfAReplica(t *testing.T) {
	objects := mem.New(0)
	if _, err := objects.PutIfAbsent(t.Context(), "pontoon-replica.json", []byte("{}")); err != nil {
		t.Fatal(err)
	}
	s, err := markerFor(objects, ownerAt(2, "")).Look(t.Context())
	if err != nil || !s.Missing || !strings.Contains(s.Problem(), "on a temporary node") {
		t.Errorf("%v, %q", err, s.Problem())
	}
}
