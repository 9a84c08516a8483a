package gc

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// scene is a fixture in which every phase has something to delete and something to keep.
type scene struct {
	*fixture
	// spared lists the keys that must never be deleted, in addition to those of the images.
	spared []string
	// openMultipart is the ID of a multipart upload that must not be aborted.
	openMultipart string
}

// sceneGrace and sceneDelay are short, because the store's own timers fire throughout the simulated time.
const (
	sceneGrace  = time.Minute
	sceneDelay  = 2 * time.Minute
	sceneOrphan = 5 * time.Minute
)

// useShortDelays sets the grace period and the deletion delay to those of the scene.
func (w *fixture) useShortDelays() {
	w.t.Helper()
	settings := meta.DefaultSettings()
	settings.Grace, settings.DeleteDelay, settings.UploadLifetime = int64(sceneGrace), int64(sceneDelay), int64(time.Hour)
	if err := w.solo.Configure(w.t.Context(), settings); err != nil {
		w.t.Fatal(err)
	}
}

func (s *scene) config() Config {
	cfg := s.fixture.config()
	cfg.UnsafeShort, cfg.OrphanAge, cfg.Untagged = true, sceneOrphan, true
	cfg.Poll = 100 * time.Millisecond
	return cfg
}

// buildScene creates the scene through commands and a first cycle. Tests call newScene, which copies the result.
func buildScene(t testing.TB) *scene {
	s := &scene{fixture: newFixture(t)}
	s.useShortDelays()
	// Keys that will be due for deletion, some with an open multipart upload.
	for n := range 3 {
		body := s.pushImage("old/x", "t", []byte(fmt.Sprintf("old-%d", n)))
		s.deleteImage("old/x", body)
		u := s.open("old/x")
		s.write(u, []byte("multipart and tail"))
		s.save(u)
		s.propose(&metav1.Command{Kind: &metav1.Command_CancelUpload{CancelUpload: &metav1.CancelUpload{Id: u.id, Repository: "old/x"}}})
	}
	// Orphans, as left by failed upload attempts.
	for range 3 {
		s.plant("solo")
		s.plantMultipart("solo")
	}
	// An object of another cluster.
	s.spared = append(s.spared, s.plant("other"))
	// Two equally old open uploads. The metadata records only the ID of the first, and also the keys of the second.
	u, v := s.open("new/x"), s.open("new/x")
	s.write(u, []byte("small"))
	s.seal(u.name)
	s.spared = append(s.spared, u.progress.Pieces[0].Key)
	s.write(v, []byte("more than one part"))
	s.save(v)
	s.spared = append(s.spared, v.progress.Pieces[0].Key)
	s.openMultipart = v.progress.MultipartID

	time.Sleep(sceneGrace + time.Second)
	s.request()
	first := s.finish(s.collector(s.config())) // marks the old blobs for deletion
	if n := first.GetCount(); n.GetCondemnedBlobs() != 3 || n.GetDeletedKeys() != 0 || n.GetOrphanKeys() != 0 {
		t.Fatalf("the first cycle: %v", n)
	}
	// Live manifests: tagged, the child of an index, and a referrer.
	s.pushImage("live/a", "t", []byte("one"), []byte("two"))
	s.pushImage("live/b", "t", []byte("one"), []byte("three"), []byte("a longer layer, in parts"))
	child := s.pushImage("live/c", "gone", []byte("four"))
	s.putManifest("live/c", index(child), "idx")
	s.propose(&metav1.Command{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{Repository: "live/c", Tag: "gone"}}})
	s.push("live/c", []byte("sig"))
	sig := image(child, []byte("sig"))
	s.putManifest("live/c", sig)
	s.images["live/c "+digestOf(sig).String()] = [][]byte{[]byte("sig")}
	// Blobs that the next cycle marks for deletion, and untagged manifests that it deletes.
	for n := range 3 {
		body := s.pushImage("dead/x", "t", []byte(fmt.Sprintf("dead-%d", n)), []byte("one"))
		s.deleteImage("dead/x", body)
		layer := []byte(fmt.Sprintf("loose-%d", n))
		s.push("loose/x", layer)
		s.putManifest("loose/x", image(nil, layer))
	}
	time.Sleep(sceneOrphan + time.Second)
	s.spared = append(s.spared, s.plant("solo")) // an orphan that is too recent to delete
	s.publish()                                  // a view has the cluster time of the last entry
	return s
}

// requireSafe fails the test if needed data was deleted.
func (s *scene) requireSafe(when string) {
	s.t.Helper()
	s.requirePullable()
	have := s.keys()
	for _, key := range s.spared {
		if !slices.Contains(have, key) {
			s.t.Fatalf("%s: %s is gone, which must stay\n%s", when, key, s.log)
		}
	}
	if !slices.Contains(s.multiparts(), s.openMultipart) {
		s.t.Fatalf("%s: the multipart upload of an open upload is gone", when)
	}
}

// requireClean runs more cycles and fails the test if garbage remains.
func (s *scene) requireClean(when string) {
	s.t.Helper()
	for range 3 {
		time.Sleep(sceneDelay + time.Second)
		s.request()
		if c := s.finish(s.collector(s.config())); c.GetOutcome() != metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
			s.t.Fatalf("%s: a later cycle without faults ended %v: %s", when, c.GetOutcome(), c.GetTrouble())
		}
	}
	young := s.spared[len(s.spared)-1]
	s.spared = s.spared[:len(s.spared)-1] // the recent orphan is now old enough
	s.requireSafe(when)
	want := append(s.liveKeys(), s.spared...)
	slices.Sort(want)
	if got := s.keys(); !slices.Equal(got, want) {
		s.t.Fatalf("%s: the store holds\n%q, want\n%q (young was %s)\n%s", when, got, want, young, s.log)
	}
	if got := s.multiparts(); len(got) != 1 {
		s.t.Fatalf("%s: multipart uploads %q, want only the open one", when, got)
	}
	s.view(func(v *meta.View) {
		rows, _, _, err := v.Condemned("main", "", 100)
		if err != nil || len(rows) != 0 {
			s.t.Fatalf("%s: condemned keys are left: %v %v", when, rows, err)
		}
	})
}

// sceneCalls returns the calls and the row of one cycle without faults.
func sceneCalls(t *testing.T) (calls []string, row *metav1.Cycle) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		p := &interceptor{}
		s.request()
		row = s.finish(s.collector(p.config(s.config())))
		calls = p.calls
		for len(calls) > 2 && calls[len(calls)-2] == "view" { // drops the polls for the next cycle
			calls = calls[:len(calls)-1]
		}
		s.requireSafe("undisturbed")
		s.requireClean("undisturbed")
	})
	return calls, row
}

// faultPoints returns the numbers of the calls at which to inject a fault, starting at 1. These are all calls, unless BRIEF is set.
// Then the repetitions of a loop are omitted: of equal calls that follow equal calls, only the first and the last remain.
func faultPoints(calls []string) (numbers []int) {
	pairs, previous := make([][2]string, len(calls)), ""
	for i, call := range calls {
		pairs[i], previous = [2]string{previous, call}, call
	}
	for i, pair := range pairs {
		repeated := slices.Contains(pairs[:i], pair) && slices.Contains(pairs[i+1:], pair)
		if !repeated || os.Getenv("BRIEF") == "" {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func TestCycleCompletesAllPhases(t *testing.T) {
	calls, row := sceneCalls(t)
	want := &metav1.CycleCount{
		Marked: 12, UntaggedManifests: 3, CondemnedBlobs: 3, CondemnedBytes: 18, DeletedKeys: 13, DeletedBytes: 81,
		OrphanKeys: 3, OrphanBytes: 9, AbortedMultiparts: 6,
	}
	if !proto.Equal(row.GetCount(), want) || row.GetOutcome() != metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
		t.Errorf("the cycle: %v, want %v", row, want)
	}
	t.Logf("%d calls: %q", len(calls), calls)
}

// TestCrashAtAnyCallLosesAndLeaksNothing kills the collector at each of its calls, before and after the call takes
// effect. Another collector then finishes the cycle.
//
//test:norace
func TestCrashAtAnyCallLosesAndLeaksNothing(t *testing.T) {
	t.Parallel()
	calls, undisturbed := sceneCalls(t)
	for _, n := range faultPoints(calls) {
		for _, effect := range []bool{false, true} {
			when := fmt.Sprintf("killed at call %d, %s, effect %v", n, calls[n-1], effect)
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t)
				ctx, kill := context.WithCancel(t.Context())
				p := &interceptor{at: n, inject: func(_ context.Context, call func() error) error {
					if effect {
						_ = call() // the response is lost
					}
					kill()
					return context.Canceled
				}}
				s.request()
				if err := s.collector(p.config(s.config())).Run(ctx); err != nil {
					t.Fatal(err)
				}
				s.requireSafe(when)
				c := s.finish(s.collector(s.config()))
				s.requireSafe(when)
				checkCounts(t, when, c.GetCount(), undisturbed.GetCount())
				if !proto.Equal(c.GetKept(), undisturbed.GetKept()) {
					t.Fatalf("%s: kept %v, want %v", when, c.GetKept(), undisturbed.GetKept())
				}
				s.requireClean(when)
			})
			if t.Failed() {
				return
			}
		}
	}
}

// checkCounts checks that the effects of commands are counted exactly once. Other counts may be lower: orphans have no row,
// and a blob that was just marked for deletion is not visited again.
func checkCounts(t *testing.T, when string, got, want *metav1.CycleCount) {
	t.Helper()
	got, want = proto.CloneOf(got), proto.CloneOf(want)
	if got.GetMarked() > want.GetMarked() || got.GetMarked() < want.GetMarked()-want.GetCondemnedBlobs() ||
		got.GetOrphanKeys() > want.GetOrphanKeys() || got.GetAbortedMultiparts() > want.GetAbortedMultiparts() {
		t.Fatalf("%s: counted %v, more or less than there was: %v", when, got, want)
	}
	for _, c := range []*metav1.CycleCount{got, want} {
		c.Marked, c.OrphanKeys, c.OrphanBytes, c.AbortedMultiparts = 0, 0, 0, 0
	}
	if !proto.Equal(got, want) {
		t.Fatalf("%s: counted %v, want %v", when, got, want)
	}
}

// TestErrorAtAnyCallLosesAndLeaksNothing makes each call fail once, before and after it takes effect. The same collector
// continues.
//
//test:norace
func TestErrorAtAnyCallLosesAndLeaksNothing(t *testing.T) {
	t.Parallel()
	calls, _ := sceneCalls(t)
	for _, n := range faultPoints(calls) {
		for _, effect := range []bool{false, true} {
			when := fmt.Sprintf("failed at call %d, %s, effect %v", n, calls[n-1], effect)
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t)
				p := &interceptor{at: n, inject: func(_ context.Context, call func() error) error {
					if effect {
						_ = call() // the response is lost
					}
					return failure(calls[n-1])
				}}
				s.request()
				s.finish(s.collector(p.config(s.config())))
				s.requireSafe(when)
				s.requireClean(when)
			})
			if t.Failed() {
				return
			}
		}
	}
}

// failure returns the transient error for a call.
func failure(action string) error {
	switch action {
	case "view":
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no leader")
	case "delete", "abort", "stat", "list", "listmultiparts", "raise":
		return fmt.Errorf("%s: 503 SlowDown: %w", action, blobs.ErrUnavailable)
	}
	return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "no answer")
}

// TestHangingCallTimesOut blocks each call until it times out, and makes the real call after the cycle.
//
//test:norace
func TestHangingCallTimesOut(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	t.Parallel()
	calls, _ := sceneCalls(t)
	for _, n := range faultPoints(calls) {
		when := fmt.Sprintf("hanging at call %d, %s", n, calls[n-1])
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t)
			var late func() error
			p := &interceptor{at: n, inject: func(ctx context.Context, call func() error) error {
				late = call
				<-ctx.Done()
				if calls[n-1] == "view" {
					late = nil // an abandoned view has no late effect
				}
				return context.Cause(ctx)
			}}
			s.request()
			s.finish(s.collector(p.config(s.config())))
			if late != nil {
				_ = late() // its context has ended, so it may or may not take effect
			}
			s.requireSafe(when)
			s.requireClean(when)
		})
		if t.Failed() {
			return
		}
	}
}

// TestADeposedCollectorKeepsTheBytesOfADeferredUpload pauses a collector until another has ended the cycle, and until an
// upload without a row has stored bytes that are old enough to be orphans. Apply accepts those bytes afterward (GC-1).
func TestADeposedCollectorKeepsTheBytesOfADeferredUpload(t *testing.T) {
	t.Parallel()
	calls, _ := sceneCalls(t)
	begin := slices.Index(calls, "propose *metav1.Command_BeginCycle") + 1
	for _, n := range faultPoints(calls) {
		if n <= begin || t.Failed() {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			s, data := newScene(t), []byte("deferred")
			u := &upload{repository: "late/x", id: fmt.Sprintf("%032x", 1)} // on the first page, before a checkpoint can fail
			u.name = blobs.Name{Epoch: "solo", Upload: u.id, Attempt: "a"}
			var commit *metav1.CommitUpload
			var ahead time.Duration // the collector's clock jumps, because its calls would time out during a real pause
			p := &interceptor{at: n, inject: func(_ context.Context, call func() error) error {
				if s.collection().GetRunning() != nil {
					s.finish(s.collector(s.config()))
				}
				open := &metav1.DeferredOpen{Store: "main", Algorithm: 1}
				s.view(func(v *meta.View) { open.WrittenAfter = v.Index() })
				s.write(u, data)
				commit = s.commit(u, data)
				commit.Open, ahead = open, sceneOrphan+time.Second
				return call()
			}}
			cfg := p.config(s.config())
			cfg.Now = func() time.Time { return time.Now().Add(ahead) }
			s.request()
			s.finish(s.collector(cfg))
			s.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: commit}})
			if !slices.Contains(s.keys(), commit.GetKey()) {
				t.Errorf("paused before call %d, %s: the committed key was deleted", n, calls[n-1])
			}
		})
	}
}
