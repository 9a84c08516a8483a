package storage

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// gcFixture is a Collector with a real state machine and an in-memory store. Its cluster is "solo".
type gcFixture struct {
	*Collector
	solo *meta.Solo
	mem  *mem.Store
	log  *strings.Builder
	// down makes the store unavailable. found holds the problems that an inspection of the bucket reports.
	down  atomic.Bool
	found []s3.Finding
}

// flakyObjects is a blobs.Objects whose reads fail while down is set.
type flakyObjects struct {
	blobs.Objects
	down *atomic.Bool
}

func (s flakyObjects) Get(ctx context.Context, name string) ([]byte, string, error) {
	if s.down.Load() {
		return nil, "", blobs.ErrUnavailable
	}
	return s.Objects.Get(ctx, name)
}

func newGCFixture(t *testing.T) *gcFixture {
	t.Helper()
	state, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	f := &gcFixture{mem: mem.New(0), log: &strings.Builder{}}
	if f.solo, err = meta.NewSolo(state, func() int64 { return time.Now().UnixNano() }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(f.solo.Close(), state.Close()); err != nil {
			t.Error(err)
		}
	})
	c := parseConfig(t, "").Config
	c.Cluster.DataDir = t.TempDir()
	s := &Store{stack: stack{Blobs: f.mem}, Objects: flakyObjects{f.mem, &f.down}, inspect: func(context.Context, time.Duration) ([]s3.Finding, error) {
		if f.down.Load() {
			return nil, blobs.ErrUnavailable
		}
		return f.found, nil
	}}
	s.driverObjects = f.mem
	m := &Member{Stores: setOf(s), cfg: c, ledger: f.solo, metrics: metrics.New(), log: slog.New(slog.NewTextHandler(f.log, nil))}
	m.Owner = &Ownership{ledger: f.solo, stores: m.Stores, regions: m.regionsForGC, log: m.log}
	m.Owner.mark = owner.NewHeldMark(s.Objects, m.Owner.ownership, m.log)
	f.Collector, err = newCollector(m, nil)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// setOwner makes the given cluster the owner of the store.
func (f *gcFixture) setOwner(t *testing.T, cluster, epoch string) {
	t.Helper()
	if _, _, err := f.mem.Get(t.Context(), owner.MarkName); err == nil {
		rewriteMark(t, f.mem, func(o *owner.Ownership) { *o = owner.Ownership{Cluster: cluster, Epoch: epoch, Incarnation: 1} })
		return
	}
	if err := owner.MarkIn(f.mem, slog.New(slog.DiscardHandler)).Claim(t.Context(), cluster, epoch); err != nil {
		t.Fatal(err)
	}
}

func (f *gcFixture) settings(t *testing.T) *adminv1.GetCollectionResponse {
	t.Helper()
	out := &adminv1.GetCollectionResponse{}
	f.Settings(t.Context(), out)
	return out
}

func TestLostOwnershipIsLoggedOnceAndShownInStatus(t *testing.T) {
	f := newGCFixture(t)
	if s := f.Status(); s.GetKnown() || s.GetProblem() != "" {
		t.Errorf("before a look: %v", s)
	}
	if stats := f.stats(); stats.Looked {
		t.Errorf("before a look: %+v", stats)
	}
	for step, want := range []struct {
		cluster string
		loud    int
		held    bool
		problem string
	}{{"", 1, false, "no ownership marker"}, {"", 1, false, "pontoon gc take-ownership"}, {"other", 2, false, "belongs to cluster other"},
		{"other", 2, false, "pontoon gc take-ownership --from other"}, {"solo", 2, true, ""}, {"other", 3, false, "belongs to cluster other"}} {
		if want.cluster != "" {
			f.setOwner(t, want.cluster, want.cluster)
		}
		if !f.pollMarker(t.Context()) {
			t.Fatal("the store does not answer")
		}
		if got := strings.Count(f.log.String(), "level=ERROR msg=\"NOTHING IS DELETED"); got != want.loud {
			t.Errorf("step %d: said %d times, expected %d:\n%s", step, got, want.loud, f.log)
		}
		s, stats, full := f.Status(), f.stats(), f.settings(t).GetMark()
		if !s.GetKnown() || s.GetOwned() != want.held || stats.MarkHeld != want.held || !stats.Looked || full.GetHeld() != want.held ||
			!strings.Contains(s.GetProblem(), want.problem) || full.GetProblem() != s.GetProblem() || (want.problem == "") != (s.GetProblem() == "") {
			t.Errorf("step %d: status %v, figures %+v, settings %v", step, s, stats, full)
		}
		if err := f.owner.Raise(t.Context(), 0); (err == nil) != want.held || err != nil && !errors.Is(err, gc.ErrNotOwner) {
			t.Errorf("step %d: the collector is told %v", step, err)
		}
	}
	f.down.Store(true)
	if f.pollMarker(t.Context()) {
		t.Error("a store that is down was looked at")
	}
	if m := f.settings(t).GetMark(); m.GetCluster() != "other" || !strings.Contains(m.GetProblem(), "is not responding") {
		t.Errorf("down: settings say %v", m)
	}
}

func TestBucketFindingsAreLoggedOnce(t *testing.T) {
	f := newGCFixture(t)
	f.found = []s3.Finding{{Name: "versioning", Text: "has versioning enabled"}, {Name: "expiration", Grave: true, Text: "eats layers"}}
	seen := gcObservation{}
	for range 2 {
		if !f.pollBucket(t.Context(), &seen) {
			t.Fatal("not looked at")
		}
	}
	f.observed.Store(&seen)
	if log := f.log.String(); strings.Count(log, "has versioning enabled") != 1 || strings.Count(log, "level=ERROR msg=\"the bucket is DANGEROUS for a registry: eats layers") != 1 {
		t.Errorf("said\n%s", log)
	}
	if stats := f.stats(); stats.Findings != 2 || stats.Grave != 1 || f.Status().GetFindings() != 2 {
		t.Errorf("figures %+v", stats)
	}
	if got := f.settings(t).GetFindings(); len(got) != 2 || !got[1].GetGrave() || got[1].GetText() != "eats layers" {
		t.Errorf("settings %v", got)
	}
	f.down.Store(true)
	if f.pollBucket(t.Context(), &seen) || len(seen.findings) != 2 {
		t.Error("what was found is forgotten while the store is down")
	}
	if got := f.settings(t).GetFindings(); len(got) != 3 || got[2].GetName() != "unread" {
		t.Errorf("down: settings %v", got)
	}
}

func TestGCWatchReportsCyclesAndStops(t *testing.T) {
	f := newGCFixture(t)
	f.setOwner(t, "solo", "solo")
	run := func(c *metav1.Command) uint64 {
		t.Helper()
		res, err := f.solo.Propose(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		return res.GetIndex()
	}
	id := run(&metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: &metav1.BeginCycle{Trigger: metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE}}})
	run(&metav1.Command{Kind: &metav1.Command_AdvanceCycle{AdvanceCycle: &metav1.AdvanceCycle{
		Cycle: id, Kept: &metav1.CycleKept{Keys: 2, Bytes: 77}, Outcome: metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED}}})
	ctx, cancel := context.WithCancel(t.Context())
	watched := make(chan error, 1)
	go func() { watched <- f.Watch(ctx) }()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); f.Status().GetCollected() == nil && time.Now().Before(end); { // the first poll is immediate
		select {
		case err := <-watched:
			t.Fatalf("it ended: %v", err)
		case <-tick.C:
		}
	}
	cancel()
	if err := <-watched; err != nil {
		t.Error(err)
	}
	if s := f.Status(); s.GetReclaimable() != 77 || s.GetOutcome() != "troubled" || !s.GetOwned() {
		t.Errorf("status %v", s)
	}
	if stats := f.stats(); !stats.Cycles || stats.Kept.GetKeys() != 2 || time.Since(stats.LastEnded) > time.Minute {
		t.Errorf("figures %+v", stats)
	}
}

func TestMarkingLayersLostRequiresOwnership(t *testing.T) {
	f := newGCFixture(t)
	if err := f.owner.checkCanMarkLost(t.Context()); err == nil {
		t.Error("without a mark: owned")
	}
	refused := func(when string) {
		t.Helper()
		err := f.Verify(t.Context(), true, nil, func(*adminv1.VerifyStoreResponse) error { return nil })
		if meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED || !strings.Contains(err.Error(), "cannot mark layers of this store as lost") {
			t.Errorf("%s: got %v", when, err)
		}
	}
	refused("without a mark")
	f.setOwner(t, "other", "other")
	refused("another's store")
	if err := f.owner.mark.Holds(t.Context(), "solo", "other"); err != nil {
		t.Errorf("restored from the owner: %v", err)
	}
	if err := f.owner.mark.Holds(t.Context(), "solo", ""); err == nil {
		t.Error("restored from nobody: owned")
	}
	f.setOwner(t, "solo", "solo")
	if err := f.owner.checkCanMarkLost(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestMaxSweptIndexStopsBeforeOldestBackup(t *testing.T) {
	f := newGCFixture(t)
	swept := func() uint64 {
		t.Helper()
		n, err := f.owner.maxSweptIndex(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	var index uint64
	if err := f.solo.View(t.Context(), meta.Read{}, func(v *meta.View) error { index = v.Index(); return nil }); err != nil {
		t.Fatal(err)
	}
	if got := swept(); got != index {
		t.Errorf("without a backup: %d, expected %d", got, index)
	}
	res, err := f.solo.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: strings.Repeat("a", 32), Place: "backup"}}})
	if err != nil {
		t.Fatal(err)
	}
	if got := swept(); got != res.GetIndex()-1 {
		t.Errorf("with a backup at %d: %d", res.GetIndex(), got)
	}
}

func TestResetDirRemovesLeftovers(t *testing.T) {
	path := t.TempDir() + "/scratch"
	if err := os.MkdirAll(path+"/pontoon-verify-1/x", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := resetDir(path); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(path); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if err := resetDir("/dev/null/x"); err == nil {
		t.Error("a folder that cannot be made is no error")
	}
}

// rewriteMark changes a store's ownership marker as its owner would.
func rewriteMark(t *testing.T, objects blobs.Objects, change func(*owner.Ownership)) {
	t.Helper()
	body, version, err := objects.Get(t.Context(), owner.MarkName)
	if err != nil {
		t.Fatal(err)
	}
	var o owner.Ownership
	if err := json.Unmarshal(body, &o); err != nil {
		t.Fatal(err)
	}
	change(&o)
	if body, err = json.Marshal(o); err != nil {
		t.Fatal(err)
	}
	if _, err := objects.PutIfMatch(t.Context(), owner.MarkName, body, version); err != nil {
		t.Fatal(err)
	}
}
