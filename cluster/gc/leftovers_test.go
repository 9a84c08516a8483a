package gc

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// otherCopy returns a cluster with the same epoch and store, and a different history.
func (w *fixture) otherCopy() *fixture {
	other := newFixture(w.t)
	other.store = w.store
	return other
}

func (w *fixture) releaseLeftovers() {
	w.propose(&metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{DeleteLeftovers: true}}})
}

// GC-11
func TestLeftoversAreReportedAndKeptUntilTheirRelease(t *testing.T) {
	withRegions(t, func(t *testing.T, cfg Config, _, eu, us *testRegion) {
		other := eu.otherCopy()
		other.pushImage("app", "v1", []byte("layer"))
		other.plantMultipart("solo")
		us.otherCopy().plant("solo")
		if last := eu.collectForDays(cfg); last.GetTrouble() != "" {
			t.Errorf("the last cycle: %v", last)
		}
		other.requirePullable()
		holds, _, err := eu.collector(cfg).Holds(t.Context())
		if err != nil || !slices.Equal(holds, []Hold{{By: HeldLeftover, Count: 3, Bytes: 8}}) {
			t.Errorf("holds = %+v, %v", holds, err)
		}
		var planned []What
		err = eu.collector(cfg).Plan(t.Context(), PlanOptions{}, func(i Item) error {
			planned = append(planned, i.What)
			return nil
		})
		if err != nil || !slices.Equal(planned, slices.Repeat([]What{KeepLeftover}, 3)) {
			t.Errorf("plan = %v, %v", planned, err)
		}
		expectClean := func() {
			t.Helper()
			if _, all := eu.verify(cfg, VerifyOptions{}); len(all) > 0 {
				t.Errorf("differences: %+v", all)
			}
		}
		expectClean()

		young := other.plant("solo")
		time.Sleep(time.Hour)
		eu.releaseLeftovers()
		expectClean()
		later := other.plant("solo")
		us.mark.err = ErrNotOwner
		eu.collectForDays(cfg)
		expectKeys(t, &eu.fixture, young, later)
		if len(eu.multiparts()) != 0 || len(us.keys()) != 1 {
			t.Errorf("eu has the multipart uploads %q, and the foreign store the keys %q", eu.multiparts(), us.keys())
		}
		us.mark.err = nil
		eu.cycle(cfg)
		expectKeys(t, &us.fixture)
	})
}

// GC-11
func TestAnAttemptThatWasNotSealedBeforeAForkIsKept(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		var keys []string
		for number := range uint64(3) {
			u := w.open("app")
			u.name.Attempt = meta.AttemptPrefix("ab", number+1)
			w.write(u, []byte("layer"))
			keys = append(keys, u.progress.Pieces[0].Key)
		}
		seal := &metav1.SealBatch{Batch: "ab", Through: 2, Running: []uint64{1}}
		w.propose(&metav1.Command{Kind: &metav1.Command_SealBatch{SealBatch: seal}})
		w.collectForDays(w.config())
		expectKeys(t, w, keys[0], keys[2])
	})
}

// startTimeline continues the state in another term, as a booted clone does.
func (w *fixture) startTimeline() {
	entry, err := proto.Marshal(&metav1.Entry{Format: 1, WallTime: time.Now().UnixNano()})
	_, applyErr := w.solo.State().Apply([]meta.LogEntry{{Index: w.index() + 1, Term: 2, Data: entry}})
	if err := errors.Join(err, applyErr, w.solo.Close()); err != nil {
		w.t.Fatal(err)
	}
	if w.solo, err = meta.NewSolo(w.state, func() int64 { return time.Now().UnixNano() }); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = w.solo.Close() })
}

// GC-11
func TestACloneKeepsTheUploadsThatWereOpenAtTheSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		pushElsewhere := func(data string) (key string) {
			u := w.open("app")
			w.write(u, []byte(data))
			w.save(u)
			w.seal(u.name)
			return w.commit(u, []byte(data)).GetKey()
		}
		inherited := []string{pushElsewhere("piece"), pushElsewhere("more than two parts")}
		w.startTimeline()
		pushElsewhere("own")
		w.releaseLeftovers() // It precedes the expiry.
		if count := w.collectForDays(w.config()).GetCount(); count.GetLeftoverKeys() != 2 {
			t.Errorf("got %v, expected two leftovers", count)
		}
		expectKeys(t, w, inherited...)
		w.releaseLeftovers()
		w.cycle(w.config())
		expectKeys(t, w)
	})
}
