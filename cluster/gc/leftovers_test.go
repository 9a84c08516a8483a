package gc

import (
	"slices"
	"testing"
	"time"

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
