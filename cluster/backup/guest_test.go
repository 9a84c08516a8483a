package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (w *fixture) recoverAsGuest(incarnation uint64, before string) (life string) {
	life = before + meta.DateLife(meta.GuestLifePrefix, time.Now().UnixNano())
	w.must(Tick()) // in place of the new Raft configuration
	recovery := &metav1.RaiseIncarnation{Incarnation: incarnation, NodeId: "n", Life: life}
	w.must(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: recovery}})
	return life
}

func (w *fixture) lineage() Lineage {
	l, err := ListLineage(w.t.Context(), w.store, Selector{ClusterID: "c0"})
	w.check(err)
	return l
}

func TestBackupsOfAGuestContinueTheClusterAndExpireLater(t *testing.T) {
	guest := true
	withFixture(t, Config{Schedule: "@every 1000h", IsGuest: func() bool { return guest }}, func(w *fixture) {
		expect := func(want ...bool) {
			t.Helper()
			w.leadWith(crypt.Keys{}, 1, time.Minute)
			var got []bool
			for _, s := range w.lineage().Snapshots {
				got = append(got, s.IsGuest())
			}
			if !slices.Equal(got, want) {
				t.Errorf("got guests %v, expected %v", got, want)
			}
		}
		expect(false)
		w.must(&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}})
		life := w.recoverAsGuest(2, "")
		expect(false, true)
		w.recoverAsGuest(3, life+".")
		expect(false, true, true)
		w.checkRestore(w.lineage().Snapshots[2].Place)
		guest = false
		expect(false, true, true, false)
		w.cfg.Keep = 1
		expect(false)
		if names := strings.Join(w.storedNames(), " "); strings.Contains(names, GuestSuffix) {
			t.Errorf("the archive has %s", names)
		}
	})
}

func TestAGuestThatLacksBackedUpEntriesIsNotRestored(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h"}, func(w *fixture) {
		w.plantGuest(999)
		w.leadWith(crypt.Keys{}, 1, time.Minute)
		l := w.lineage()
		if len(l.Snapshots) != 1 || len(l.Undecided) != 1 {
			t.Errorf("after a drill: %+v", l)
		}
		if !slices.Equal(l.Diverged, l.Undecided) || l.OwnerEnd <= meta.LifeWallTime(l.Diverged[0]) {
			t.Errorf("the later entries of the original are not reported: %+v", l)
		}
		w.plantGuest(3)
		if l := w.lineage(); len(l.Snapshots) != 1 || len(l.Undecided) != 2 {
			t.Errorf("after the recovery of an old disk: %+v", l)
		}
	})
}

func TestOnlyAGuestWithClientChangesNeedsAChoice(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", IsGuest: func() bool { return true }}, func(w *fixture) {
		w.leadWith(crypt.Keys{}, 1, time.Minute)
		w.must(&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}})
		life := w.recoverAsGuest(2, "")
		expect := func(undecided int) {
			t.Helper()
			defer w.lead()()
			time.Sleep(time.Minute)
			if l := w.lineage(); len(l.Undecided) != undecided || len(l.Diverged) != 0 {
				t.Fatalf("got %+v, expected %d undecided guests", l, undecided)
			}
		}
		expect(0)
		change := Tick()
		change.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Method: "password"}}
		w.must(change)
		w.write(1000)
		expect(1)
		w.recoverAsGuest(3, life+".")
		expect(2)

		ids := w.lineage().Undecided
		for i, sel := range []Selector{{ClusterID: "c0", IgnoreGuests: true}, {ClusterID: ids[0]}, {ClusterID: ids[1]}} {
			l, err := ListLineage(w.t.Context(), w.store, sel)
			w.check(err)
			lacksLaterGuest := i == 1
			if len(l.Snapshots) != i+1 || len(l.Undecided) != 0 || (l.doubt != nil) != lacksLaterGuest {
				t.Errorf("%+v: got %+v", sel, l)
			}
		}
		if _, err := ListLineage(w.t.Context(), w.store, Selector{ClusterID: ids[0], IgnoreGuests: true}); err == nil {
			t.Error("a guest was both chosen and ignored")
		}
		original, err := OpenBucket(w.t.Context(), w.store, Selector{ClusterID: ids[0], Incarnation: 1, Lineage: true})
		w.check(err)
		defer func() { w.check(original.Close()) }()
		if original.CheckGuestTarget(Target{}) == nil {
			t.Error("the original's log was accepted as that of the guest")
		}
		w.check(original.CheckGuestTarget(Target{Index: original.Manifest().Index}))
	})
}

func TestAGuestWithoutAManifestIsADoubt(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h"}, func(w *fixture) {
		w.leadWith(crypt.Keys{}, 1, time.Minute)
		w.plantGuestFile(999, chunkName(0))
		if l := w.lineage(); l.doubt == nil {
			t.Errorf("got %+v", l)
		}
	})
}

func TestADamagedFileDoesNotHideAGuest(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h"}, func(w *fixture) {
		w.leadWith(crypt.Keys{}, 1, time.Minute)
		w.plantGuest(999)
		if l := w.lineage(); len(l.Snapshots) != 2 {
			t.Errorf("got %+v", l)
		}
	})
}

// plantGuest stores the damaged snapshot of a guest that was just recovered at an index.
func (w *fixture) plantGuest(index int) { w.plantGuestFile(index, manifestName) }

func (w *fixture) plantGuestFile(index int, file string) {
	id := fmt.Sprintf("c0%s/%d-%s", GuestSuffix, index, meta.DateLife(meta.GuestLifePrefix, time.Now().UnixNano()))
	w.check(w.store.Put(w.t.Context(), snapshotPlace(id, 2, 1000, "a").Folder+file, []byte("{}")))
}
