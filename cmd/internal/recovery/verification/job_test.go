package verification

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const all = "disks bucket site"

// forEachSite runs test with the stores to damage, and the losses that remain survivable.
func forEachSite(t *testing.T, name string, test func(t *testing.T, f *fixture, damaged []*store, rest string)) {
	for where, rest := range map[string]string{"primary": "bucket site", "replica": "disks", "both": ""} {
		t.Run(name+" in "+where, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				test(t, f, map[string][]*store{"primary": {f.primary}, "replica": {f.second}, "both": {f.primary, f.second}}[where], rest)
			})
		})
	}
}

func TestDamagedBackupsAreFoundAndReplaced(t *testing.T) {
	changes := map[string]func([]byte) []byte{
		"changed":   func(b []byte) []byte { b[len(b)-1]++; return b },
		"header":    func(b []byte) []byte { b[26]++; return b },
		"truncated": func(b []byte) []byte { return b[:len(b)/2] },
		"deleted":   func([]byte) []byte { return nil },
	}
	for _, part := range []string{"manifest", "rows", "log"} {
		for kind, change := range changes {
			forEachSite(t, part+" "+kind, func(t *testing.T, f *fixture, damaged []*store, rest string) {
				f.pushMany(1)
				for _, s := range damaged {
					names := f.backups(s, part)
					s.archive.Change(names[len(names)-1], change)
				}
				if got := survivable(f.verify(len(damaged))); got != rest {
					t.Errorf("%q is survivable, want %q", got, rest)
				}
				f.expectJobProblems(len(damaged))
				f.await(all)
				f.verify(0)
				f.expectJobProblems(0)
				if snapshots := f.backups(f.primary, "rows"); len(damaged) == 1 && len(snapshots) != 1 {
					t.Errorf("the intact copy was not used: %q", snapshots)
				}
			})
		}
	}
}

func TestVanishedDataIsNoticedWithoutAVerification(t *testing.T) {
	for _, part := range []string{"pontoon-backup", "rows", "log", "layers"} {
		forEachSite(t, part, func(t *testing.T, f *fixture, damaged []*store, rest string) {
			keys := f.pushMany(3)
			for _, s := range damaged {
				must(t, s.archive.Delete(t.Context(), f.backups(s, part)...))
				if part == "layers" {
					must(t, s.Delete(t.Context(), keys...))
				}
			}
			f.push("later")
			for range 120 {
				if survivable(f.service.Status(t.Context())) != all {
					time.Sleep(time.Minute)
					f.verify(0)
					return
				}
				time.Sleep(time.Second / 2)
			}
			t.Errorf("every loss is still survivable, want %q", rest)
		})
	}
}

func TestABadSampleRepairsAllLayersOrNamesTheirImages(t *testing.T) {
	for _, kind := range []string{"deleted", "changed"} {
		forEachSite(t, kind, func(t *testing.T, f *fixture, damaged []*store, _ string) {
			f.cfg.Layers = 2
			f.lead()
			keys := f.pushMany(20)
			for _, s := range damaged {
				for _, key := range keys {
					f.put(s, key, "XXXX")
				}
				if kind == "deleted" {
					must(t, s.Delete(t.Context(), keys...))
				}
			}
			f.verify(len(damaged))
			lost := int64(len(keys) * (len(damaged) - 1))
			if p := f.await(all); p.GetLostImageCount() != lost {
				t.Errorf("got the lost images %q, want %d", p.GetLostImages(), lost)
			}
			f.cfg.Layers = len(keys)
			f.lead()
			if lost > 0 {
				f.push("v000")
			}
			if p := f.verify(0); lost > 0 && p.GetLostImages()[0] != "app:v001" {
				t.Errorf("after a new leader and a push, got the lost images %q", p.GetLostImages())
			}
		})
	}
}

func TestImportedLayersAreSampled(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		sum := f.digest("old")
		key := fmt.Sprintf("%sblobs/sha256/%x/%x/data", blobs.OldFolder, sum[1:2], sum[1:])
		f.put(f.old, key, "old")
		f.propose(&metav1.Command{Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: "old", Places: []string{"there"}}}})
		content := &metav1.AdoptContent{Store: "old", Repository: "app", Manifests: []*metav1.AdoptManifest{{
			Digest: f.digest("{}"), Body: []byte("{}"),
			Facts: &metav1.Manifest{MediaType: meta.MediaTypeImage, Size: 2, Blobs: [][]byte{sum}},
			Blobs: []*metav1.AdoptBlob{{Digest: sum, Key: key, Size: 3}},
		}}}
		f.propose(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: content}})
		for _, s := range []*store{f.second, f.old} {
			time.Sleep(time.Minute)
			f.verify(0)
			f.put(s, key, "OLD")
			f.verify(1)
			f.await(all)
		}
	})
}

func TestANewLeaderVerifiesOnlyWhenDueOrChanged(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		for _, step := range []struct {
			name     string
			change   func()
			verifies bool
		}{
			{"nothing", func() {}, false},
			{"location", func() { f.cfg.Primary.Location = "there" }, true},
			{"key", func() { f.cfg.Keys.Identities = slices.Concat(f.cfg.Keys.Identities, newKeys(t).Identities) }, true},
			{"interval", func() { f.cfg.Interval = time.Second }, true},
		} {
			time.Sleep(time.Minute)
			f.stop()
			f.primary.spent()
			step.change()
			f.lead()
			f.await(all)
			if got := f.primary.spent(); (got.backupGets > 0) != step.verifies {
				t.Errorf("changed %s: the job has spent %+v", step.name, got)
			}
		}
	})
}

// otherHistory is a log whose hash differs from the archived one.
type otherHistory struct{ *ledger }

func (o otherHistory) Entries(after uint64, limit int64) ([]meta.LogEntry, []byte, error) {
	entries, _, err := o.ledger.Entries(after, limit)
	return entries, []byte("another hash"), err
}

func TestWhatIsKnownNowOverridesAVerification(t *testing.T) {
	failing := func(context.Context) (time.Duration, error) { return 0, errors.New("failing") }
	for name, c := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"unmounted":          {func(f *fixture) { f.second.unmounted.Store(true) }, "disks"},
		"failing job":        {func(f *fixture) { f.cfg.Primary.Lag = failing }, "bucket site"},
		"no replica":         {func(f *fixture) { f.cfg.Replica = nil }, "disks"},
		"no backups":         {func(f *fixture) { f.cfg.Primary, f.cfg.Replica = nil, nil }, ""},
		"replica in datadir": {func(f *fixture) { f.cfg.Replica.InDataDir = true }, "disks"},
		"store in datadir":   {func(f *fixture) { f.cfg.Primary.InDataDir = true }, all},
		"all in datadir":     {func(f *fixture) { f.cfg.Primary.InDataDir, f.cfg.Replica = true, nil }, ""},
		"off and too old":    {func(f *fixture) { f.cfg.Scheduled, f.cfg.Interval = false, time.Minute }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, f *fixture) {
				f.stop()
				c.change(f)
				f.lead()
				time.Sleep(3 * time.Minute)
				f.await(c.want)
				f.expectJobProblems(0)
			})
		})
	}
}

func TestAStoreThatDoesNotRespondProvesNothing(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		f.second.hung.Store(true)
		time.Sleep(time.Minute)
		f.expectJobProblems(1)
		f.await("disks")
	})
}

func TestTheRestoredStateMustHaveTheClustersHash(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		f.cfg.Log = otherHistory{f.ledger}
		f.lead()
		f.verify(2)
	})
}

func TestAFailureIsRetriedWithBackoff(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var attempts atomic.Int64
		f.cfg.Replica, f.cfg.Room = nil, func() error { attempts.Add(1); return errors.New("disk full") }
		f.lead()
		f.verify(1)
		time.Sleep(30 * time.Minute)
		if n := attempts.Load(); n < 10 || n > 50 || len(f.backups(f.primary, "manifest")) != 1 {
			t.Errorf("%d attempts, with the snapshots %q", n, f.backups(f.primary, "manifest"))
		}
	})
}

func TestEveryCommandVersionIsVerifiedOnRequest(t *testing.T) {
	for _, version := range []uint32{3, 9, 10} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, version)
			f.cfg.Scheduled = false
			f.startBackups()
			f.lead()
			f.pushMany(1)
			if got := f.primary.spent(); got != (cost{}) {
				t.Errorf("without a schedule, the job has spent %+v", got)
			}
			f.verify(0)
			f.await("disks")
		})
	}
}

func TestANodeWithoutASpareNeedsTheBackup(t *testing.T) {
	for _, c := range []struct {
		tolerance   int
		store       Sharing
		disks, want bool
	}{{1, Separate, false, true}, {1, Shared, false, false}, {0, Separate, false, false}, {0, Separate, true, true}} {
		p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfDisks, Survivable: c.disks}}}
		AddNodeLoss(p, nil, c.tolerance, c.store)
		if p.GetLosses()[0].GetSurvivable() != c.want {
			t.Errorf("%+v: got %v", c, p)
		}
	}
}

func TestAReplacedIdentityFileIsReportedBeforeItIsUsed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var file atomic.Pointer[crypt.Keys]
		file.Store(&f.cfg.Keys)
		f.start(func(ctx context.Context) error {
			return f.jobs.Run(ctx, "backup-key", false, func(ctx context.Context) error {
				read := func() (crypt.Keys, error) { return *file.Load(), nil }
				return WatchKey(ctx, f.primary.archive, read, func() string { return "c0" })
			})
		})
		for i, keys := range []crypt.Keys{f.cfg.Keys, newKeys(t), f.cfg.Keys} {
			file.Store(&keys)
			time.Sleep(time.Minute)
			f.expectJobProblems(i % 2)
		}
	})
}
