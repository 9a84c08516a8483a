package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openLocked is like open, for a bucket that deletes no probe.
func (s *weakStore) openLocked(finalized bool, location *Location) *Markers {
	c := s.open(location).cfg
	c.Delete = func(context.Context, string) error { return nil }
	m := NewMarkers(c)
	m.StopRewriting(func() bool { return finalized })
	return m
}

func versionOf(t *testing.T, objects blobs.Objects, name string) string {
	t.Helper()
	_, version, err := objects.Get(t.Context(), name)
	must(t, err)
	return version
}

// newReplicaSeries returns a store whose replica marker has moved to a series.
func newReplicaSeries(t *testing.T) (*weakStore, *Markers) {
	s := newWeakStore(true, true)
	m := s.openLocked(true, nil)
	_, err := m.PutIfAbsent(t.Context(), objectname.ReplicaMarker, []byte("created"))
	must(t, err)
	rewriteReplicaMarker(t, m, "moved")
	return s, m
}

func rewriteReplicaMarker(t *testing.T, m *Markers, body string) string {
	t.Helper()
	version, err := m.PutIfMatch(t.Context(), objectname.ReplicaMarker, []byte(body), versionOf(t, m, objectname.ReplicaMarker))
	must(t, err)
	return version
}

// OWNER-6
func TestAMarkerMovesToASeriesOnlyAfterFinalization(t *testing.T) {
	s := newWeakStore(true, true)
	before, raw := mustBootstrap(t, s.openLocked(false, nil), "one"), MarkIn(s, slog.Default())
	expectDeletes(t, before, 1)
	if o, err := raw.Read(t.Context()); err != nil || o.SweptThrough != 1 {
		t.Fatalf("an earlier release reads %+v, %v", o, err)
	}
	seen := map[string]bool{}
	for index := uint64(2); index < 6; index++ {
		expectDeletes(t, markerFor(s.openLocked(true, nil), clusterNamed("one")), index)
		seen[versionOf(t, s, MarkName)+versionOf(t, s, probeName)] = true
	}
	if len(seen) != 1 {
		t.Errorf("the marker or the probe has %d versions", len(seen))
	}
	if _, err := s.store.Archive().Get(t.Context(), seriesProbeName); err == nil {
		t.Error("reading the marker needs a write, which a full store rejects")
	}
	expectDeletes(t, before, 6)
	mustTakeOwnership(t, markerFor(s.openLocked(false, nil), clusterNamed("two")), "one")
	expectHeld(t, before, "cluster two")
	must(t, raw.Holds(t.Context(), "two"))
}

func TestAMarkerInALocationMovesToASeries(t *testing.T) {
	l := &Location{Name: "here", Markers: newWeakStore(true, true).openLocked(false, nil)}
	m := mustBootstrap(t, newWeakStore(false, false).openLocked(true, l), "one")
	expectDeletes(t, m, 1)
	expectDeletes(t, m, 2)
	_, inner := parseVersion(m.Last().version)
	if used, _ := parseVersion(inner); used != inSeries {
		t.Errorf("the version is %s", inner)
	}
}

func TestATakeoverDuringTheMoveToASeriesWins(t *testing.T) {
	s := newWeakStore(true, true)
	one, two := mustBootstrap(t, s.openLocked(true, nil), "one"), markerFor(s.open(nil), clusterNamed("two"))
	s.beforePut.Store(&putHook{MarkName, func() error { return takeOwnership(t.Context(), two, "one") }})
	if err := one.Raise(t.Context(), 5); !errors.Is(err, ErrNotOwner) {
		t.Errorf("Raise = %v, want ErrNotOwner", err)
	}
	expectDeletes(t, two, 1)
}

func TestTheWriteProbeRewritesNothingIfConditionsAreIgnored(t *testing.T) {
	s := newWeakStore(false, false)
	m := s.openLocked(true, nil)
	must(t, m.TryToWrite(t.Context()))
	version, err := s.overwrite(t.Context(), probeName, []byte("unchanged"))
	must(t, errors.Join(err, m.TryToWrite(t.Context())))
	if versionOf(t, s, probeName) != version {
		t.Error("the probe was rewritten")
	}
}

func TestAVersionOfASeriesDoesNotRecurAfterARollback(t *testing.T) {
	s, m := newReplicaSeries(t)
	newest, _ := nextInSeries(versionOf(t, m, objectname.ReplicaMarker))
	version := rewriteReplicaMarker(t, m, "progress")
	must(t, s.store.Archive().Delete(t.Context(), newest))
	rewriteReplicaMarker(t, s.open(nil), "failover")
	if _, err := m.PutIfMatch(t.Context(), objectname.ReplicaMarker, []byte("late"), version); !errors.Is(err, blobs.ErrChanged) {
		t.Errorf("overwriting the failover returns %v", err)
	}
}

func TestAReplicaMarkerWithoutItsSeriesIsMissing(t *testing.T) {
	s, m := newReplicaSeries(t)
	if _, err := m.PutIfAbsent(t.Context(), objectname.ReplicaMarker, []byte("early")); !errors.Is(err, blobs.ErrExists) {
		t.Fatalf("creating an existing marker returns %v", err)
	}
	must(t, deleteListed(t.Context(), s.store.Archive(), targetPrefix, func(blobs.Object) bool { return true }))
	if _, _, err := m.Get(t.Context(), objectname.ReplicaMarker); !errors.Is(err, blobs.ErrNotFound) {
		t.Fatalf("Get = %v", err)
	}
	_, err := m.PutIfAbsent(t.Context(), objectname.ReplicaMarker, []byte("again"))
	must(t, err)
	rewriteReplicaMarker(t, m, "progress")
}

func TestPollingAnUnchangedSeriesTakesOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newReplicaSeries(t)
		polled := Polled(s.open(nil))
		versionOf(t, polled, objectname.ReplicaMarker)
		s.requests.Store(0)
		versionOf(t, polled, objectname.ReplicaMarker)
		if n := s.requests.Load(); n != 1 {
			t.Errorf("%d requests", n)
		}
		if rewriteReplicaMarker(t, m, "progress") != versionOf(t, polled, objectname.ReplicaMarker) {
			t.Error("a change is not seen at once")
		}
		replaced, err := s.overwrite(t.Context(), objectname.ReplicaMarker, []byte("replaced"))
		must(t, err)
		time.Sleep(fullReadInterval)
		if versionOf(t, polled, objectname.ReplicaMarker) != replaced {
			t.Error("a replaced pointer is not seen")
		}
	})
}

func TestLeftoversAreDeletedWhenTheirLocksHaveEnded(t *testing.T) {
	archive := newWeakStore(true, true).store.Archive()
	needed := map[string]bool{probeName + "/a": false, seriesProbeName: true, seriesName("short", 1): true}
	for n := uint64(1); n <= 3*blockSize+1; n++ {
		needed[seriesName("long", n)] = n == blockSize || n >= 2*blockSize
	}
	for name := range needed {
		must(t, archive.Put(t.Context(), name, fmt.Append(nil, name)))
	}
	for _, offset := range []time.Duration{-time.Hour, time.Hour} {
		must(t, DeleteLeftovers(t.Context(), archive, time.Now().Add(offset)))
		for name, need := range needed {
			if _, err := archive.Get(t.Context(), name); (err == nil) != (need || offset < 0) {
				t.Fatalf("%s, with locks until %v: %v", name, -offset, err)
			}
		}
	}
}
