package scrub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	digest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestDamageIsReportedWithItsTagsAndHealedByAPush(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		intact, empty, changed, short, missing := f.push("intact"), f.push(""), f.push("changed"), f.push("short"), f.push("missing")
		long := f.pushAs(digest.SHA512, "long digest")
		child := f.putManifest(&metav1.PutManifest{Blobs: [][]byte{changed.digest.Bytes()}})
		f.putManifest(&metav1.PutManifest{Children: [][]byte{child.Bytes()}, Tags: []string{"multi"}})
		f.putManifest(&metav1.PutManifest{Blobs: [][]byte{changed.digest.Bytes()}, Tags: []string{"v1"}})
		f.putManifest(&metav1.PutManifest{Blobs: [][]byte{intact.digest.Bytes()}, Tags: []string{"other"}})
		untagged := f.putManifest(&metav1.PutManifest{Blobs: [][]byte{intact.digest.Bytes(), changed.digest.Bytes()}})
		f.corrupt(f.primary, changed)
		f.corrupt(f.primary, long)
		f.put(f.primary, short.key, "sh")
		f.remove(f.primary, missing)
		f.lead()

		for range 2 { // The second pass finds layers that are already lost.
			s := f.scrub()
			f.expectDamage(s, map[layer]string{changed: "corrupt", short: "corrupt", long: "corrupt", missing: "missing"})
			i := slices.IndexFunc(s.GetDamaged(), func(l *adminv1.DamagedLayer) bool { return l.GetDigest() == changed.digest.String() })
			if want := []string{"app:multi", "app:v1", "app@" + untagged.String()}; i < 0 || !slices.Equal(s.GetDamaged()[i].GetImages(), want) {
				t.Errorf("want the images %v, got %v", want, s)
			}
		}
		f.push("changed")
		f.expectDamage(f.status(), map[layer]string{short: "corrupt", long: "corrupt", missing: "missing"})
		f.put(f.primary, missing.key, missing.content) // An operator restores the object.
		f.expectDamage(f.scrub(), map[layer]string{short: "corrupt", long: "corrupt"})
		f.expectIntact(intact, empty, changed, missing)
	})
}

func TestLayersAreRepairedFromTheReplica(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.addReplica()
		changed, missing, lost, unreadable, both := f.push("changed"), f.push("missing"), f.push("lost"), f.push("unreadable"), f.push("both")
		imported, importedBoth := f.importLayer("imported"), f.importLayer("imported, both")
		f.replicate(changed, missing, lost, unreadable, both, imported)
		f.corrupt(f.primary, changed)
		f.remove(f.primary, missing)
		f.remove(f.primary, lost)
		f.propose(&metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: &metav1.MarkLost{Digest: lost.digest.Bytes(), Store: "main", Key: lost.key}}})
		f.primary.unreadable.Store(unreadable.key, true)
		f.remove(f.primary, both)
		f.corrupt(f.second, both)
		f.corrupt(f.old, imported)
		f.corrupt(f.old, importedBoth)
		f.lead()

		s := f.scrub()
		f.expectDamage(s, map[layer]string{both: "missing", importedBoth: "corrupt"})
		f.expectIntact(changed, missing, lost, unreadable, imported)
		if s.GetLast().GetRepaired() != 5 {
			t.Errorf("want 5 repairs, got %v", s)
		}
	})
}

func TestDamagedCopiesAreQueuedAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.addReplica()
		intact, changed, missing := f.push("intact"), f.push("changed"), f.push("missing")
		f.lead()
		if s := f.scrub(); s.GetLast().GetRecopied() != 0 {
			t.Errorf("copies that are still queued count as damaged: %v", s)
		}
		f.replicate(intact, changed)
		f.corrupt(f.second, changed)
		f.second.down.Store(true)
		if s := f.scrub(); s.GetLast().GetRecopied() != 0 || s.GetLast().GetLayers() != 3 {
			t.Errorf("while the replica is down: %v", s)
		}
		f.second.down.Store(false)
		f.expectDamage(f.scrub(), nil)
		var got []string
		for _, c := range f.queuedCopies() {
			got = append(got, c.GetKey())
		}
		if len(got) != 2 || !slices.Contains(got, changed.key) || !slices.Contains(got, missing.key) {
			t.Errorf("queued %v, want %s and %s", got, changed.key, missing.key)
		}
	})
}

func TestNothingIsMarkedWhileAStoreIsDownOrWrong(t *testing.T) {
	for name, fail := range map[string]func(*fixture, bool){
		"primary down":      func(f *fixture, on bool) { f.primary.down.Store(on) },
		"primary wrong":     func(f *fixture, on bool) { f.wrong.Store(on) },
		"replica down":      func(f *fixture, on bool) { f.second.down.Store(on) },
		"replica unmounted": func(f *fixture, on bool) { f.unmounted.Store(on) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				if strings.HasPrefix(name, "replica") {
					f.addReplica()
				}
				l := f.push("layer")
				f.remove(f.primary, l)
				fail(f, true)
				f.lead()
				index := f.request(&metav1.RequestScrub{})
				f.await("the problem", func(s *adminv1.ScrubStatus) bool { return s.GetProblem() != "" })
				applied := f.index()
				time.Sleep(5 * time.Minute)
				if s := f.status(); s.GetLast() != nil || s.GetDamagedLayers() > 0 || f.blob(l).GetLost() || f.index() != applied {
					t.Fatalf("the pass is not paused: %v, %v", s, f.blob(l))
				}
				fail(f, false)
				s := f.awaitPass(index)
				if f.expectDamage(s, map[layer]string{l: "missing"}); s.GetProblem() != "" {
					t.Errorf("the problem remains: %v", s)
				}
			})
		})
	}
}

func TestAnUnreadableLayerIsReportedButNotLost(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		l := f.push("layer")
		f.primary.unreadable.Store(l.key, true)
		f.lead()
		f.expectDamage(f.scrub(), map[layer]string{l: "error"})
		f.primary.unreadable.Clear()
		f.expectDamage(f.scrub(), nil)
	})
}

func TestAScheduledPassIsSpreadOverTheInterval(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const layers = 200
		f.pushMany(layers)
		interval, stop := f.cfg.Schedule.Interval, f.lead()
		time.Sleep(interval / 4)
		if s := f.status(); f.primary.reads.Load() > 0 || s.GetRunning() != nil || s.GetInterval() != nil {
			t.Fatalf("the scrub is not off in an upgraded cluster: %v", s)
		}
		stop()
		f.cfg.Schedule.On = true
		stop = f.lead()
		time.Sleep(interval/2 + 30*time.Second)
		if s := f.status(); s.GetRunning().GetPercent() != 50 || s.GetRunning().GetLayers() < layers/3 || s.GetRunning().GetLayers() > 2*layers/3 || s.GetOldestCheck() != nil {
			t.Errorf("after half of the interval: %v", s)
		}
		stop()
		f.lead()
		time.Sleep(interval / 2)
		if s := f.status(); s.GetLast().GetLayers() != layers || f.primary.reads.Load() != layers {
			t.Errorf("after the interval and a change of leader: %d reads, %v", f.primary.reads.Load(), s)
		}
		time.Sleep(interval / 2)
		if age := time.Since(f.status().GetOldestCheck().AsTime()); age < interval*9/10 || age > interval*11/10 {
			t.Errorf("in the second pass, the oldest check is %v old, want about %v", age, interval)
		}
	})
}

func TestANewLeaderContinuesARequestedPassAtALimitedRate(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const layers = 3 * batchLayers
		f.pushMany(layers)
		f.push(strings.Repeat("x", 1<<20))
		f.cfg.BytesPerSecond = 10 << 10
		stop, began := f.lead(), time.Now()
		index := f.request(&metav1.RequestScrub{})
		f.await("a batch", func(s *adminv1.ScrubStatus) bool { return s.GetRunning().GetLayers() > 0 })
		stop()
		f.lead()
		s := f.awaitPass(index)
		if reads := f.primary.reads.Load(); s.GetLast().GetLayers() != layers+1 || reads > layers+1+batchLayers || time.Since(began) < time.Minute {
			t.Errorf("%d reads in %v: %v", reads, time.Since(began), s)
		}
	})
}

func TestAPassSlowsDownWhileTheClusterTakesWrites(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.pushMany(8 * batchLayers)
		f.lead()
		f.request(&metav1.RequestScrub{})
		f.await("a batch", func(s *adminv1.ScrubStatus) bool { return s.GetRunning().GetLayers() > 0 })
		readsInTwoSeconds := func(each func(i int)) int64 {
			before := f.primary.reads.Load()
			for i := range 200 {
				each(i)
				time.Sleep(10 * time.Millisecond)
			}
			return f.primary.reads.Load() - before
		}
		busy := readsInTwoSeconds(func(i int) { f.push(fmt.Sprint("during the pass ", i)) })
		time.Sleep(2 * busyFor)
		if idle := readsInTwoSeconds(func(int) {}); busy == 0 || busy > 3*busyRate || idle < idleRate {
			t.Errorf("in two seconds, the pass read %d layers during pushes and %d afterwards", busy, idle)
		}
	})
}

func TestARequestDuringARequestedPassIsQueuedAndCanBeCanceled(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.push("layer")
		first, second := f.request(&metav1.RequestScrub{}), f.request(&metav1.RequestScrub{})
		if s := f.status(); s.GetRunning().GetIndex() != first {
			t.Errorf("the second request has replaced the pass: %v", s)
		}
		stop := f.lead()
		f.awaitPass(second)
		stop()
		f.request(&metav1.RequestScrub{})
		f.request(&metav1.RequestScrub{})
		f.request(&metav1.RequestScrub{Cancel: true})
		f.lead()
		time.Sleep(time.Minute)
		if reads := f.primary.reads.Load(); reads != 2 || f.status().GetRunning() != nil {
			t.Errorf("want two passes, got %d reads and %v", reads, f.status())
		}
	})
}

func TestAStaleNoteChangesNothing(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		l, index := f.push("layer"), f.request(&metav1.RequestScrub{})
		findings := []*metav1.ScrubFinding{{Digest: l.digest.Bytes(), Store: "main", Key: "an/earlier/key", Fault: metav1.ScrubFault_SCRUB_FAULT_MISSING}}
		for _, note := range []*metav1.NoteScrub{{Pass: index - 1}, {Pass: index, From: &metav1.ScrubCursor{Slice: 1}}} {
			note.To, note.Findings = &metav1.ScrubCursor{Slice: meta.ScrubSlices}, findings
			f.propose(&metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: note}})
		}
		if s := f.status(); s.GetLast() != nil || s.GetDamagedLayers() > 0 || f.blob(l).GetLost() {
			t.Errorf("got %v, %v", s, f.blob(l))
		}
	})
}

func TestALayerThatIsBrieflyMissingIsNotLost(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		l := f.push("layer")
		f.remove(f.primary, l)
		f.cfg.MayBeLost = func(ctx context.Context, _, key string, size int64) error { // The store is back by now.
			return f.primary.PutKey(ctx, key, size, strings.NewReader(l.content))
		}
		f.lead()
		f.expectDamage(f.scrub(), nil)
		f.expectIntact(l)
	})
}

func TestAPausedPassDoesNotRepeatOtherLayers(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const layers = 20
		for i := range layers {
			f.remove(f.primary, f.push(strings.Repeat("x", i+1)))
		}
		failing := f.push("failing")
		f.primary.unreadable.Store(failing.key, true)
		f.cfg.Probe = func(_ context.Context, _, key string, _ int64) error {
			if key != failing.key {
				return nil
			}
			time.Sleep(time.Second)
			return errors.New("the store is down")
		}
		f.lead()
		index := f.request(&metav1.RequestScrub{})
		time.Sleep(time.Minute)
		applied, reads := f.index(), f.primary.reads.Load()
		time.Sleep(5 * time.Minute)
		if f.index() != applied || f.primary.reads.Load() != reads || f.status().GetProblem() == "" {
			t.Errorf("%d commands and %d reads during the pause: %v", f.index()-applied, f.primary.reads.Load()-reads, f.status())
		}
		f.primary.unreadable.Clear()
		if s := f.awaitPass(index); s.GetLast().GetLayers() != layers+1 || s.GetDamagedLayers() != layers {
			t.Errorf("after the pause: %v", s)
		}
	})
}

func TestAPassContinuesWithoutAnUnavailableImportedStore(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		own, want := f.push("own"), map[layer]string{}
		for i := range 10 {
			want[f.importLayer(strings.Repeat("i", i+1))] = "error"
		}
		f.remove(f.primary, own)
		want[own] = "missing"
		f.old.down.Store(true)
		f.cfg.Probe = func(ctx context.Context, store, _ string, _ int64) error {
			if store == "main" {
				return nil
			}
			return f.old.probe(ctx)
		}
		stop := f.lead()
		f.expectDamage(f.scrub(), want)
		f.old.down.Store(false)
		f.expectDamage(f.scrub(), map[layer]string{own: "missing"})

		// A scheduled pass first waits, so that a short outage is not reported as damage.
		stop()
		f.cfg.Schedule.On = true
		f.old.down.Store(true)
		f.lead()
		for f.status().GetProblem() == "" && f.status().GetRunning().GetPercent() < 90 {
			time.Sleep(time.Second)
		}
		time.Sleep(importedOutage / 2)
		f.expectDamage(f.status(), map[layer]string{own: "missing"})
		time.Sleep(f.cfg.Schedule.Interval + importedOutage)
		f.expectDamage(f.status(), want)
	})
}

// SCRUB-7
func TestAnUnreadableCopyIsQueuedAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.addReplica()
		l := f.push("layer")
		f.replicate(l)
		f.second.unreadable.Store(l.key, true)
		f.lead()
		if s := f.scrub(); s.GetLast().GetRecopied() != 1 || len(f.queuedCopies()) != 1 {
			t.Errorf("queued %v after %v", f.queuedCopies(), s)
		}
	})
}
