package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	migrate      = metav1.StoreVerdict_STORE_VERDICT_SETTLE
	decommission = metav1.StoreVerdict_STORE_VERDICT_GIVE_UP
	gone         = metav1.StoreVerdict_STORE_VERDICT_GONE
)

func layers(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("layer %04d", i))
	}
	return all
}

func TestCorruptOrMissingLayerIsAbsentUntilPushed(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("good", "", "wrong", "short", "missing")
		w.checkResponses(a, "GET", 200, "good", "")
		w.write(w.root, keyOf("wrong"), "WRONG")
		w.write(w.root, keyOf("short"), "sh")
		w.remove("missing")
		w.run(a.Lead, time.Minute)
		w.checkCounts("served 2 unverified 0 lost 3 settled 0 unused 0")
		w.checkResponses(a, "HEAD", 404, "wrong", "short", "missing")

		w.write(w.root, keyOf("missing"), "missing") // from a backup of the old registry
		w.importLayers("wrong", "missing")
		w.checkResponses(a, "HEAD", 404, "wrong")
		w.checkCounts("served 3 unverified 1 lost 2 settled 0 unused 0")

		w.push(a, "wrong")
		w.push(a, "short")
		w.checkResponses(a, "GET", 200, "wrong", "short", "missing")
		w.checkCounts("served 3 unverified 1 lost 0 settled 2 unused 2")
		w.checkConsistent(a)
	})
}

func TestPushReplacesUnverifiedImportedLayer(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("layer")
		w.write(w.root, keyOf("layer"), "LAYER")
		w.push(a, "layer")
		w.importLayers("layer")
		w.run(a.Lead, time.Minute)
		w.checkResponses(a, "GET", 200, "layer")
		w.checkCounts("served 0 unverified 0 lost 0 settled 1 unused 1")
	})
}

func TestVerificationIsRateLimitedAndResumedByNewLeader(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, _ *legacyNode) {
		a, all := w.replaceNodes("[{name: old, bandwidth: 1MiB}]", true), layers(130)
		w.adopt(all...)
		noted := 0
		w.beforePropose = func(c *metav1.Command) error {
			if noted > 0 {
				return errors.New("the leader has gone")
			}
			noted += len(c.GetNoteVerified().GetBlobs())
			return nil
		}
		w.run(a.Lead, time.Minute)
		w.checkCounts("served 130 unverified 66 lost 0 settled 0 unused 0")
		w.beforePropose = func(c *metav1.Command) error { noted += len(c.GetNoteVerified().GetBlobs()); return nil }
		if w.run(a.Lead, time.Minute); noted != len(all) {
			t.Errorf("%d layers were verified, of %d", noted, len(all))
		}

		w.adopt(strings.Repeat("x", 10<<20))
		stop := w.start(a.Lead)
		time.Sleep(9 * time.Second)
		w.checkCounts("served 131 unverified 1 lost 0 settled 0 unused 0")
		time.Sleep(4 * time.Second)
		w.checkCounts("served 131 unverified 0 lost 0 settled 0 unused 0")
		stop()
		w.beforePropose = func(c *metav1.Command) error { t.Errorf("with nothing to do it proposes %v", c); return nil }
		w.run(a.Lead, time.Minute)
	})
}

func TestUnreadableStoreIsReportedAndNoLayerIsMarkedLost(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one", "two")
		another := t.TempDir()
		w.write(another, keyOf("else"), "else")
		for wantText, stores := range map[string]string{"not in the `stores` setting": "[]", "does not exist": storesSetting(t.TempDir()), "none of the layers": storesSetting(another)} {
			w.nodes = w.nodes[:1]
			b := w.addNode("b", stores, true)
			if err := a.Adopt(t.Context(), nil, "old"); err == nil || !strings.Contains(err.Error(), "node b") {
				t.Errorf("%s: an adoption got %v", wantText, err)
			}
			w.nodes = []*legacyNode{b} // it must detect the problem without the other node
			w.run(b.Run, 5*time.Second)
			if err := b.Check(t.Context()); err == nil || !strings.Contains(err.Error(), wantText) || b.Figures().Unreadable != 1 {
				t.Errorf("its check says %v, expected %q", err, wantText)
			}
			w.checkResponses(b, "GET", 503, "one")
			w.run(b.Lead, time.Minute)
			_, _ = w.collector(b).Verify(t.Context(), gc.VerifyOptions{Folder: t.TempDir(), MarkLost: true}, func(gc.Difference) error { return nil })
			w.checkCounts("served 2 unverified 2 lost 0 settled 0 unused 0")
			w.nodes = []*legacyNode{a}
		}
		w.checkResponses(a, "GET", 200, "one", "two")
	})
}

func TestALayerIsLostOnlyIfNoNodeHasIt(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one", "two", "three")
		stale := t.TempDir()
		w.write(stale, keyOf("one"), "one")
		b := w.addNode("b", storesSetting(stale), true)
		w.checkResponses(b, "GET", 503, "two")
		w.run(b.Lead, time.Minute)
		w.checkCounts("served 3 unverified 2 lost 0 settled 0 unused 0")
		if err := a.Adopt(t.Context(), nil, "old"); err == nil || !strings.Contains(err.Error(), "sees different layers") {
			t.Errorf("an adoption got %v", err)
		}

		w.remove("two") // as the old registry's garbage-collect does
		w.remove("three")
		w.checkResponses(a, "GET", 404, "two")
		if kinds := w.verify(a, true); kinds != "lost missing" {
			t.Errorf("gc verify finds: %s", kinds)
		}
		w.checkCounts("served 1 unverified 0 lost 2 settled 0 unused 0")
	})
}

func TestNoDeletionInLegacyStoreUntilDecommissioned(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("kept", "dropped", "back")
		w.write(w.root, keyOf("never adopted"), "never adopted")
		w.deleteImages("dropped")
		w.deleteImages("back")
		w.collect(a)
		w.checkCounts("served 1 unverified 1 lost 0 settled 0 unused 2")
		w.importLayers("back") // its key was marked for deletion long ago
		w.checkResponses(a, "GET", 200, "back")
		w.decide(a, decommission)

		var planned []string
		must(t, w.collector(a).Plan(t.Context(), gc.PlanOptions{}, func(i gc.Item) error { planned = append(planned, i.Key); return nil }))
		if !slices.Equal(planned, []string{keyOf("dropped")}) {
			t.Errorf("the dry run names %v", planned)
		}
		w.markErr = gc.ErrNotOwner
		w.collect(a)
		w.markErr = nil
		twin := t.TempDir()
		w.write(twin, keyOf("kept"), "kept")
		w.write(twin, keyOf("dropped"), "dropped")
		w.collect(w.replaceNodes(storesSetting(twin), true))
		w.checkCounts("served 2 unverified 2 lost 0 settled 0 unused 1")
		if !w.oldHas("dropped") {
			t.Fatal("it was deleted without the owner mark, or before the store was given up")
		}

		w.collect(a)
		for layer, want := range map[string]bool{"kept": true, "back": true, "never adopted": true, "dropped": false} {
			if w.oldHas(layer) != want {
				t.Errorf("%s: the old store has it: %v", layer, !want)
			}
		}
		w.checkCounts("served 2 unverified 2 lost 0 settled 0 unused 0")
		w.checkConsistent(a)
	})
}

func TestDecommissioningAnAliasedStoreLosesNoLayers(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, _ *legacyNode) {
		alias := filepath.Join(t.TempDir(), "alias")
		must(t, os.Symlink(w.root, alias))
		a := w.replaceNodes(fmt.Sprintf("[{name: old}, {name: alias, filesystem: {rootdirectory: %q}}]", alias), true)
		w.adopt("layer")
		w.deleteImages("layer")
		w.collect(a)
		must(t, a.Adopt(t.Context(), nil, "alias"))
		w.mustPropose(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{Store: "alias", Repository: "app",
			Manifests: []*metav1.AdoptManifest{image("", "layer", &metav1.AdoptBlob{Digest: digestOf("layer").Bytes(), Key: keyOf("layer"), Size: 5})}}}})
		w.decide(a, decommission)
		w.collect(a)
		w.checkResponses(a, "GET", 200, "layer")
	})
}

func TestMigratedLayersSurviveLegacyStoreRemoval(t *testing.T) {
	for _, links := range []bool{true, false} {
		withLegacyCluster(t, func(t *testing.T, w *legacyCluster, _ *legacyNode) {
			a, all := w.replaceNodes("[{name: old}]", links), append(layers(70), "")
			w.adopt(all...)
			w.run(a.Lead, time.Minute)
			w.adopt("unverified", "wrong", "missing")
			w.write(w.root, keyOf("wrong"), "WRONG")
			w.remove("missing")
			w.decide(a, migrate)
			w.run(a.Lead, time.Minute)
			w.checkCounts("served 0 unverified 0 lost 2 settled 72 unused 72")
			if n := w.ownObjects(); n != 72 || links && w.faulty.Calls("writer") > 2 {
				t.Errorf("links %v: %d objects, of which %d were written", links, n, w.faulty.Calls("writer"))
			}
			if w.collect(a); !w.oldHas(all[0]) {
				t.Error("the old store was touched")
			}
			must(t, os.RemoveAll(filepath.Join(w.root, "docker")))
			w.checkResponses(a, "GET", 200, append(all, "unverified")...)
			if kinds := w.verify(a, false); kinds != "lost lost" {
				t.Errorf("gc verify finds: %s", kinds)
			}
		})
	}
}

func TestMigrationSurvivesGCAndLeaderFailure(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one", "two", "pushed")
		w.decide(a, migrate)
		w.beforePropose = func(c *metav1.Command) error {
			if c.GetCommitCopies() != nil {
				return errors.New("the leader has gone")
			}
			return nil
		}
		w.run(a.Lead, 3*time.Second)
		w.checkCounts("served 3 unverified 3 lost 0 settled 0 unused 0")

		w.beforePropose = func(c *metav1.Command) error {
			if c.GetCommitCopies() != nil { // the copies exist, and look old to the orphan sweep
				if err := a.batch.Seal(t.Context()); err != nil {
					t.Error(err)
				}
				w.push(a, "pushed")
				w.cycle(a)
			}
			return nil
		}
		w.run(a.Lead, time.Minute)
		w.checkResponses(a, "GET", 200, "one", "two", "pushed")
		w.checkCounts("served 0 unverified 0 lost 0 settled 3 unused 3")
		if w.collect(a); w.ownObjects() != 3 {
			t.Errorf("%d objects are left for 3 layers", w.ownObjects())
		}
		w.checkResponses(a, "GET", 200, "one", "two", "pushed")
		w.checkConsistent(a)
	})
}

func TestFullDiskPausesMigrationAndIsReported(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, _ *legacyNode) {
		a := w.replaceNodes("[{name: old}]", false)
		w.adopt("one", "two")
		w.decide(a, migrate)
		w.faulty.Set(blobstest.Fault{Action: "close", Before: blobs.ErrNoRoom})
		defer w.start(a.Lead)()
		time.Sleep(10 * time.Minute)
		problems := strings.Join(a.Problems(t.Context(), "old"), "; ")
		if tries := w.faulty.Calls("writer"); !strings.Contains(problems, "no space left") || a.Figures().Stuck != 1 || tries > 16 || w.ownObjects() > 0 {
			t.Errorf("after %d tries it has left %d objects, and says %q", tries, w.ownObjects(), problems)
		}
		w.checkResponses(a, "GET", 200, "one", "two")
		w.faulty.Set()
		w.decide(a, migrate) // ends the backoff
		time.Sleep(5 * time.Second)
		w.checkCounts("served 0 unverified 0 lost 0 settled 2 unused 2")
		if f := a.Figures(); f.Stuck+int(f.Exposed) != 0 {
			t.Errorf("got %+v", f)
		}
	})
}

func TestBackupKeepsReferencedLegacyObjects(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one", "two")
		id := strings.Repeat("b", 32)
		w.mustPropose(&metav1.Command{Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: id, Place: "file", Hold: true}}})
		then := w.State().View()
		defer then.Close()
		w.decide(a, migrate)
		w.run(a.Lead, time.Minute)
		w.decide(a, decommission)
		w.collect(a)
		found := func() (whole int) {
			must(t, backup.Layers(t.Context(), then, blobs.ReadOnly(fs.OpenOld(w.root)), "old", func(l backup.Layer) error {
				if l.Wrong == nil {
					whole++
				}
				return nil
			}))
			return whole
		}
		w.view(func(v *meta.View) error {
			s, err := v.AdoptedStore("old")
			if found() != 2 || s.Stay.Backup != id {
				t.Errorf("%d layers of the backup are there, and the store is needed by %q", found(), s.Stay.Backup)
			}
			return err
		})
		w.mustPropose(&metav1.Command{Kind: &metav1.Command_RetireBackup{RetireBackup: &metav1.RetireBackup{Id: id, Release: true}}})
		if w.collect(a); found() != 0 {
			t.Errorf("%d old objects are left", found())
		}
		w.checkResponses(a, "GET", 200, "one", "two")
	})
}

func TestTheLayersOfAStoreThatIsGoneCanBePushedAgain(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one", "two")
		if err := a.Decide(t.Context(), nil, "old", gone); meta.KindOf(err) != metav1.Kind_KIND_PRECONDITION {
			t.Errorf("while it is there: got %v", err)
		}
		must(t, os.RemoveAll(filepath.Join(w.root, "docker")))
		w.checkResponses(a, "GET", 503, "one")
		if err := a.Decide(t.Context(), nil, "old", decommission); meta.KindOf(err) != metav1.Kind_KIND_PRECONDITION {
			t.Errorf("to give up what nobody reads: got %v", err)
		}
		w.decide(a, gone)
		w.run(a.Lead, time.Minute)
		w.checkResponses(a, "HEAD", 404, "one", "two")
		w.push(a, "one")
		w.adopt("two") // the store is back
		w.checkResponses(a, "GET", 200, "one", "two")
		w.checkConsistent(a)
	})
}

func TestPushRepairsLayerImportedWithWrongSize(t *testing.T) {
	for _, noticed := range []bool{false, true} {
		withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
			w.adopt("good")
			w.write(w.root, keyOf("layer"), "la")
			for _, repository := range []string{"app", "team/one", "team/two", "trashed/app"} {
				m := image("", "layer", &metav1.AdoptBlob{Digest: digestOf("layer").Bytes(), Key: keyOf("layer"), Size: 2})
				w.mustPropose(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{
					Store: "old", Repository: repository, Manifests: []*metav1.AdoptManifest{m},
				}}})
				if repository == "trashed/app" {
					w.mustPropose(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: repository, Digest: m.GetDigest()}}})
				}
			}
			if noticed {
				w.run(a.Lead, time.Minute)
			}
			w.push(a, "layer")
			w.checkResponses(a, "GET", 200, "layer")
			w.checkConsistent(a)
			w.deleteImages("layer")
			w.checkConsistent(a)
		})
	}
}

func TestMigratedStoreNameCannotBeReused(t *testing.T) {
	withLegacyCluster(t, func(t *testing.T, w *legacyCluster, a *legacyNode) {
		w.adopt("one")
		w.decide(a, migrate)
		w.run(a.Lead, time.Minute)
		w.checkCounts("served 0 unverified 0 lost 0 settled 1 unused 1")
		another := t.TempDir()
		w.write(another, keyOf("else"), "else")
		if err := w.replaceNodes(storesSetting(another), true).Adopt(t.Context(), nil, "old"); err == nil || !strings.Contains(err.Error(), "a different name") {
			t.Errorf("got %v", err)
		}
		w.write(another, keyOf("one"), "one") // the same store at another mount point
		must(t, w.replaceNodes(storesSetting(another), true).Adopt(t.Context(), nil, "old"))
	})
}
