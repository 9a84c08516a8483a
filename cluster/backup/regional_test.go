package backup

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
)

type testRegion struct {
	store  *mem.Archive
	faults *blobstest.FaultyArchive
	// down is true while the region is known to be unavailable, and foreign while another cluster owns its store.
	down, foreign      atomic.Bool
	readOnly, draining atomic.Bool
	unreadable         atomic.Pointer[string]
}

func (r *testRegion) owns(context.Context) error {
	if r.foreign.Load() {
		return errors.New("another cluster owns the store")
	}
	return nil
}

// regionalFixture is a running Keeper that writes to three regions.
type regionalFixture struct {
	*fixture
	*Regional
	keeper  *Keeper
	regions [3]testRegion
}

func withRegions(t *testing.T, fn func(*testing.T, *regionalFixture)) {
	withFixture(t, Config{Schedule: "@every 10m", Keep: 1, KeepFor: time.Hour}, func(w *fixture) {
		w.emptied = true // The fixture's own archive is not used.
		f := &regionalFixture{fixture: w}
		for i := range f.regions {
			r := &f.regions[i]
			r.store = mem.New(0).Archive()
			r.faults = blobstest.NewFaultyArchive(unreadableArchive{r.store, &r.unreadable})
		}
		f.Regional = &Regional{Logger: newTestLogger(), Available: f.available}
		w.cfg.Archive, w.cfg.PartialListings = f.Regional, true
		k, err := New(w.cfg)
		if err != nil {
			w.t.Fatal(err)
		}
		f.keeper = k
		ctx, cancel := context.WithCancel(w.t.Context())
		var jobs sync.WaitGroup
		defer jobs.Wait()
		defer cancel()
		jobs.Go(func() { w.check(k.Run(ctx)) })
		jobs.Go(func() { w.check(f.Run(ctx, k, crypt.Keys{})) })
		time.Sleep(time.Minute)
		fn(w.t, f)
	})
}

func (f *regionalFixture) available(context.Context) (all []Region) {
	for i := range f.regions {
		if r := &f.regions[i]; !r.down.Load() {
			all = append(all, Region{Name: fmt.Sprint(i), Archive: r.faults, Owns: r.owns, ReadOnly: r.readOnly.Load(), Draining: r.draining.Load()})
		}
	}
	return all
}

// expectCurrent checks that each of the regions alone restores the current state.
func (f *regionalFixture) expectCurrent(regions ...int) {
	f.t.Helper()
	place, _ := parseName((&backupState{rows: f.rows()}).latest().GetName() + manifestName)
	for _, i := range regions {
		(&fixture{t: f.t, state: f.state, store: f.regions[i].store}).checkRestore(place)
	}
}

func (f *regionalFixture) names(archive blobs.Archive, prefix string) (names []string) {
	for o, err := range archive.List(f.t.Context(), prefix, "") {
		f.check(err)
		names = append(names, o.Key)
	}
	return names
}

// BACKUP-9
func TestBackupsContinueWithoutAnyRegionWhichThenCatchesUp(t *testing.T) {
	for lost := range 3 {
		withRegions(t, func(t *testing.T, f *regionalFixture) {
			f.expectCurrent(0, 1, 2)
			r, others := &f.regions[lost], []int{(lost + 1) % 3, (lost + 2) % 3}
			r.faults.Set(blobstest.Fault{Action: "put", Wait: make(chan struct{})})
			f.write(1)
			time.Sleep(5 * time.Second)
			r.down.Store(true)
			f.write(2)
			time.Sleep(5 * time.Second)
			f.expectCurrent(others...)

			expired := f.rows()[0].GetName()
			f.skipHour()
			f.skipHour()
			f.check(r.store.Put(t.Context(), objectname.AuditPrefix+"inside", []byte("a")))
			f.check(f.Put(t.Context(), objectname.AuditPrefix+"outside", []byte("b")))
			time.Sleep(15 * time.Minute)
			r.faults.Set()
			r.down.Store(false)
			time.Sleep(5 * time.Second)
			f.expectCurrent(0, 1, 2)
			for i := range f.regions {
				if got := f.names(f.regions[i].store, objectname.AuditPrefix); len(got) != 2 {
					t.Errorf("region %d has the audit segments %q", i, got)
				}
			}
			if got := f.names(f.regions[others[0]].store, expired); len(got) > 0 {
				t.Errorf("an expired backup was copied back: %q", got)
			}
			time.Sleep(11 * time.Minute)
			if got := f.names(r.store, expired); len(got) > 0 {
				t.Errorf("an expired backup remains: %q", got)
			}
		})
	}
}

func TestAFailedWriteInOneRegionIsRepeated(t *testing.T) {
	withRegions(t, func(_ *testing.T, f *regionalFixture) {
		for i := range f.regions {
			f.regions[i].faults.Set(blobstest.Fault{Action: "put", N: 1, Before: blobs.ErrNoRoom})
			f.write(i)
			time.Sleep(5 * time.Second)
			f.expectCurrent(0, 1, 2)
		}
	})
}

func TestTheRegionsAreReadAsOneArchive(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		ctx := t.Context()
		f.check(f.Put(ctx, "x-y/b", nil))
		f.check(f.regions[2].store.Put(ctx, "x-y/a", []byte("far")))
		f.check(f.regions[1].store.Put(ctx, "x-y/c", nil))
		if got := f.names(f.Regional, "x-y/"); !slices.Equal(got, []string{"x-y/a", "x-y/b", "x-y/c"}) {
			t.Errorf("listed %q", got)
		}
		if got, err := f.Get(ctx, "x-y/a"); string(got) != "far" {
			t.Errorf("read %q, %v", got, err)
		}
		if err := f.Put(ctx, "x-y/b", []byte("other")); !errors.Is(err, blobs.ErrExists) {
			t.Errorf("overwrote an object: %v", err)
		}
		f.regions[1].foreign.Store(true) // GC-9
		f.check(f.Delete(ctx, "x-y/a", "x-y/c"))
		if got := f.names(f.Regional, "x-y/"); !slices.Equal(got, []string{"x-y/b", "x-y/c"}) {
			t.Errorf("listed %q after the delete", got)
		}
		for i := range f.regions {
			f.regions[i].faults.Set(blobstest.Fault{Action: "list", Before: blobs.ErrUnavailable},
				blobstest.Fault{Action: "put", Before: blobs.ErrUnavailable})
		}
		_, listErr := List(ctx, f.Regional, "")
		if putErr := f.Put(ctx, "x-y/d", nil); listErr == nil || putErr == nil {
			t.Errorf("without any store: list: %v, put: %v", listErr, putErr)
		}
	})
}

func TestCopiesArePendingUntilAReturningRegionHasCaughtUp(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		r := &f.regions[2]
		r.down.Store(true)
		f.write(1)
		time.Sleep(5 * time.Second)
		r.faults.Set(blobstest.Fault{Action: "put", Before: blobs.ErrNoRoom})
		r.down.Store(false)
		for range 2 {
			if !f.Pending(t.Context()) {
				t.Error("no copies are pending, but a region lacks the log")
			}
			time.Sleep(5 * time.Second)
		}
		r.faults.Set()
		time.Sleep(2 * time.Minute)
		if f.Pending(t.Context()) {
			t.Error("copies are still pending")
		}
		f.expectCurrent(2)
	})
}

func TestCopiesFinishWhileBackupsFollowEachOther(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		startBackup := func() (finish func()) {
			release := make(chan struct{})
			f.regions[0].faults.Set(blobstest.Fault{Action: "put", Wait: release})
			_, err := f.keeper.Request(t.Context(), nil, false)
			f.check(err)
			time.Sleep(2 * pollInterval)
			return func() {
				f.regions[0].faults.Set()
				close(release)
				synctest.Wait()
			}
		}
		f.regions[2].down.Store(true)
		time.Sleep(2 * pollInterval)
		finish := startBackup()
		f.regions[2].down.Store(false)
		time.Sleep(2 * pollInterval)
		if !f.Pending(t.Context()) {
			t.Error("no copies are pending, but a region lacks the running backup")
		}
		finish()
		first := (&backupState{rows: f.rows()}).latest().GetName()
		finish = startBackup() // The write that has omitted the region causes another comparison, which awaits this backup.
		time.Sleep(3 * retryInitial)
		finish()
		finish = startBackup()
		defer finish()
		time.Sleep(4 * retryInitial)
		if f.Pending(t.Context()) {
			t.Error("copies are pending because of the third backup")
		}
		if got, want := f.names(f.regions[2].store, first), f.names(f.regions[0].store, first); !slices.Equal(got, want) {
			t.Errorf("the returned region has %q of the first backup, expected %q", got, want)
		}
	})
}

func TestAWriteThatOmitsARegionDuringAComparisonStartsAnother(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		release := make(chan struct{})
		f.regions[1].down.Store(true)
		time.Sleep(2 * pollInterval)
		f.regions[1].faults.Set(blobstest.Fault{Action: "list", Wait: release})
		f.regions[1].down.Store(false)
		time.Sleep(2 * pollInterval)

		f.regions[2].down.Store(true)
		f.check(f.Put(t.Context(), "x-y/omitted", []byte("a")))
		f.regions[2].down.Store(false)
		f.regions[1].faults.Set()
		close(release)
		synctest.Wait()

		f.check(f.regions[0].store.Put(t.Context(), objectname.AuditPrefix+"late", []byte("b"))) // Only another comparison copies it.
		time.Sleep(3 * pollInterval)
		if got := f.names(f.regions[2].store, objectname.AuditPrefix); len(got) != 1 {
			t.Errorf("the regions were not compared again: the omitted region has %q", got)
		}
	})
}

func TestARegionThatReturnsDuringAWriteGetsTheFile(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		release := make(chan struct{})
		f.regions[2].down.Store(true)
		time.Sleep(2 * pollInterval)
		f.regions[0].faults.Set(blobstest.Fault{Action: "put", Wait: release})
		var write sync.WaitGroup
		write.Go(func() { f.check(f.Put(t.Context(), objectname.AuditPrefix+"slow", []byte("a"))) })
		synctest.Wait()
		f.regions[2].down.Store(false)
		time.Sleep(3 * pollInterval)
		f.regions[0].faults.Set()
		close(release)
		write.Wait()
		time.Sleep(3 * pollInterval)
		if got := f.names(f.regions[2].store, objectname.AuditPrefix); len(got) != 1 {
			t.Errorf("the returned region has the audit segments %q", got)
		}
	})
}

func TestARegionThatFailsEarlyInASlowWriteGetsTheFile(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		release := make(chan struct{})
		f.regions[0].faults.Set(blobstest.Fault{Action: "put", N: 1, Before: blobs.ErrNoRoom})
		f.regions[1].faults.Set(blobstest.Fault{Action: "put", Wait: release})
		var write sync.WaitGroup
		write.Go(func() { f.check(f.Put(t.Context(), objectname.AuditPrefix+"slow", []byte("a"))) })
		time.Sleep(3 * pollInterval)
		close(release)
		write.Wait()
		time.Sleep(3 * pollInterval)
		if got := f.names(f.regions[0].store, objectname.AuditPrefix); len(got) != 1 {
			t.Errorf("the first region has the audit segments %q", got)
		}
	})
}

// putAgain repeats the write of an object that an interrupted attempt has left in the nearest region.
func (f *regionalFixture) putAgain(archive *Regional, name string) {
	f.t.Helper()
	f.check(f.regions[0].store.Put(f.t.Context(), name, []byte("a")))
	if err := archive.Put(f.t.Context(), name, []byte("a")); !errors.Is(err, blobs.ErrExists) {
		f.t.Fatalf("the repeated write returned %v", err)
	}
}

func TestTheFileOfARepeatedWriteReachesAllRegions(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		f.putAgain(f.Regional, objectname.AuditPrefix+"repeated")
		time.Sleep(3 * pollInterval)
		if got := f.names(f.regions[2].store, objectname.AuditPrefix); len(got) != 1 {
			t.Errorf("the last region has the audit segments %q", got)
		}
	})
}

func TestAFollowersRepeatedWriteLeavesNoGapInItsAuditLog(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		const folder = objectname.AuditPrefix + "follower/"
		follower := &Regional{Logger: newTestLogger(), Available: f.available}
		f.check(follower.Put(t.Context(), folder+"1", []byte("a")))
		f.putAgain(follower, folder+"2")
		f.check(follower.Put(t.Context(), folder+"3", []byte("a")))
		if got := f.names(f.regions[1].store, folder); len(got) != 3 {
			t.Errorf("the second region has the audit segments %q", got)
		}
	})
}

// unreadableArchive cannot read the object with the given name, if that is set.
type unreadableArchive struct {
	blobs.Archive
	name *atomic.Pointer[string]
}

func (a unreadableArchive) Get(ctx context.Context, name string) ([]byte, error) {
	if bad := a.name.Load(); bad != nil && name == *bad {
		return nil, errors.New("bad sector")
	}
	return a.Archive.Get(ctx, name)
}

func TestASnapshotThatNoRegionHasIntactHoldsNoOtherCopies(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		chunk := f.rows()[0].GetName() + chunkName(0)
		time.Sleep(10 * time.Minute)
		f.regions[2].down.Store(true)
		f.write(1)
		time.Sleep(5 * time.Second)
		for i := range f.regions {
			f.regions[i].store.Change(chunk, func(body []byte) []byte { return body[:i+1] })
		}
		f.regions[1].unreadable.Store(&chunk)
		f.regions[2].down.Store(false)
		time.Sleep(time.Minute)
		if f.Pending(t.Context()) {
			t.Error("copies are still pending")
		}
		f.expectCurrent(0, 1, 2)
	})
}

func TestCopiesOfADamagedSegmentArePendingUntilTheNextBackup(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		f.regions[2].down.Store(true)
		f.write(1)
		time.Sleep(5 * time.Second)
		for _, name := range f.names(f.regions[0].store, Prefix) {
			if p, _ := parseName(name); p.First > 0 {
				f.regions[0].store.Change(name, func(body []byte) []byte { return make([]byte, len(body)) })
			}
		}
		f.regions[2].down.Store(false)
		time.Sleep(time.Minute)
		if !f.Pending(t.Context()) {
			t.Error("no copies are pending, but only one region has the log")
		}
		time.Sleep(20 * time.Minute)
		if f.Pending(t.Context()) {
			t.Error("copies are still pending")
		}
	})
}

func TestCopiesOfAnUnreadableLatestBackupArePendingUntilTheNextBackup(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		chunk := f.rows()[0].GetName() + chunkName(0)
		f.regions[2].down.Store(true)
		time.Sleep(5 * time.Second)
		f.check(f.regions[2].store.Delete(t.Context(), chunk))
		f.regions[0].unreadable.Store(&chunk)
		f.regions[2].down.Store(false)
		time.Sleep(time.Minute)
		if !f.Pending(t.Context()) || !f.Damaged() {
			t.Error("no copies are pending, but a region lacks the latest backup")
		}
		time.Sleep(20 * time.Minute)
		if f.Pending(t.Context()) || f.Damaged() {
			t.Error("copies are still pending")
		}
	})
}

func TestDamageInADrainingRegionIsPendingOnlyWithoutAnIntactCopy(t *testing.T) {
	for name, c := range map[string]struct {
		files   string
		damaged []int
		pending bool
	}{
		"log":                      {"/log/", []int{2}, false},
		"snapshot":                 {chunkName(0), []int{2}, false},
		"log in every region":      {"/log/", []int{0, 1, 2}, true},
		"snapshot in every region": {chunkName(0), []int{0, 1, 2}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withRegions(t, func(t *testing.T, f *regionalFixture) {
				f.write(1)
				time.Sleep(5 * time.Second)
				files := slices.DeleteFunc(f.names(f.Regional, Prefix), func(file string) bool { return !strings.Contains(file, c.files) })
				for _, i := range c.damaged {
					for _, file := range files {
						f.regions[i].store.Change(file, func(body []byte) []byte { return body[:i+1] })
					}
				}
				f.regions[2].readOnly.Store(true)
				f.regions[2].draining.Store(true)
				time.Sleep(time.Minute)
				if got := f.Pending(t.Context()); got != c.pending {
					t.Errorf("got pending %t, want %t", got, c.pending)
				}
			})
		})
	}
}

// BACKUP-5
func TestASweepKeepsTheLogOfABackupInAnUnavailableRegion(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		first := f.rows()[0].GetName()
		f.write(1)
		time.Sleep(5 * time.Second)
		place, _ := parseName(first + manifestName)
		logs := logFolder(place.ClusterID, place.Incarnation)
		segment := slices.Max(f.names(f.Regional, logs))
		f.regions[0].down.Store(true)
		f.check(f.Delete(t.Context(), first+manifestName)) // as if the other regions were still being filled
		time.Sleep(25 * time.Minute)
		if !slices.Contains(f.names(f.Regional, logs), segment) {
			t.Errorf("%s was deleted", segment)
		}
	})
}

func TestACompleteListingNeedsEveryAvailableRegion(t *testing.T) {
	failing := blobstest.NewFaultyArchive(mem.New(0).Archive())
	failing.Set(blobstest.Fault{Action: "list", Before: blobs.ErrUnavailable})
	regions := []Region{{Name: "a", Archive: mem.New(0).Archive()}, {Name: "b", Archive: failing}}
	for complete, want := range map[bool]error{false: nil, true: blobs.ErrUnavailable} {
		archive := &Regional{Available: func(context.Context) []Region { return regions }, CompleteListings: complete}
		var got error
		for _, err := range archive.List(t.Context(), objectname.AuditPrefix, "") {
			got = err
		}
		if !errors.Is(got, want) {
			t.Errorf("CompleteListings is %t: got %v, expected %v", complete, got, want)
		}
	}
}

func TestAFollowerThatWasCutOffLeavesNoGapInAnotherRegion(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		withRegions(t, func(t *testing.T, f *regionalFixture) {
			reachable := 3
			available := func(ctx context.Context) []Region { return f.available(ctx)[:reachable] }
			follower := &Regional{Logger: newTestLogger(), Available: available}
			for i, regions := range []int{3, 1, 3} {
				reachable = regions
				if restarts {
					follower = &Regional{Logger: newTestLogger(), Available: available}
				}
				f.check(follower.Put(t.Context(), fmt.Sprint(objectname.AuditPrefix, "c0/follower/", i), []byte("records")))
			}
			if names := f.names(f.regions[1].store, objectname.AuditPrefix); len(names) != 3 {
				t.Errorf("restarts=%t: the second region has %v", restarts, names)
			}
		})
	}
}

func TestAReadOnlyRegionIsOnlyASource(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		f.regions[1].down.Store(true)
		f.regions[2].down.Store(true)
		f.write(1)
		time.Sleep(5 * time.Second)
		f.regions[0].faults.Set(blobstest.Fault{Action: "put", Wait: make(chan struct{})})
		f.regions[0].readOnly.Store(true)
		f.regions[1].down.Store(false)
		f.regions[2].down.Store(false)
		f.write(2)
		time.Sleep(10 * time.Second)
		f.expectCurrent(1, 2)
		if f.Pending(t.Context()) {
			t.Error("copies are pending")
		}
	})
}

func TestTheLastRegionKeepsTheIntactCopyOfEachFile(t *testing.T) {
	for damaged := range 2 {
		withRegions(t, func(t *testing.T, f *regionalFixture) {
			ctx, store := t.Context(), f.regions[damaged].store
			var audit bytes.Buffer
			w := gzip.NewWriter(&audit)
			w.Write([]byte("{}\n"))
			w.Close()
			f.check(f.Put(ctx, objectname.AuditPrefix+"c0/n1/segment", audit.Bytes()))
			intact := map[string][]byte{}
			for _, name := range slices.Concat(f.names(store, objectname.AuditPrefix), f.names(store, f.rows()[0].GetName())) {
				body, err := store.Get(ctx, name)
				intact[name], body = body, bytes.Clone(body)
				body[len(body)-5] ^= 1
				f.check(errors.Join(err, store.Delete(ctx, name), store.Put(ctx, name, body)))
			}
			f.drain()
			time.Sleep(time.Minute)
			for name, want := range intact {
				if got, err := f.regions[0].store.Get(ctx, name); err != nil || !bytes.Equal(got, want) || f.Pending(ctx) {
					t.Errorf("damage in region %d: %s is damaged or pending: %v", damaged, name, err)
				}
			}
		})
	}
}

// flipBit damages a region's copy of a file without changing its size. The copies of two regions then differ.
func (f *regionalFixture) flipBit(region int, name string) {
	f.regions[region].store.Change(name, func(body []byte) []byte {
		body = bytes.Clone(body)
		body[len(body)/2+region] ^= 1
		return body
	})
}

// drain starts the removal of region 1, which leaves only region 0.
func (f *regionalFixture) drain() {
	f.regions[2].down.Store(true)
	f.regions[1].readOnly.Store(true)
	f.regions[1].draining.Store(true)
}

func TestTheLastRegionCombinesTwoDamagedCopiesOfASnapshot(t *testing.T) {
	for _, files := range [][2]string{{chunkName(0), manifestName}, {manifestName, chunkName(0)}} {
		withRegions(t, func(t *testing.T, f *regionalFixture) {
			for region, file := range files {
				f.flipBit(region, f.rows()[0].GetName()+file)
			}
			f.drain()
			time.Sleep(time.Minute)
			if f.Pending(t.Context()) {
				t.Errorf("damage in %q: copies are pending", files)
			}
			f.expectCurrent(0)
		})
	}
}

func TestARemovalWaitsIfBothCopiesOfTheLatestSnapshotAreDamaged(t *testing.T) {
	withRegions(t, func(t *testing.T, f *regionalFixture) {
		for region := range 2 {
			f.flipBit(region, f.rows()[0].GetName()+chunkName(0))
		}
		const auditFiles = 100
		for i := range auditFiles {
			f.check(f.Put(t.Context(), fmt.Sprint(objectname.AuditPrefix, "c0/n1/", i), []byte("records")))
		}
		before := f.regions[1].faults.Calls("get")
		f.drain()
		time.Sleep(time.Minute) // The job retries several times.
		if reads := f.regions[1].faults.Calls("get") - before; reads >= 2*auditFiles {
			t.Errorf("%d reads: the retries compared the audit files again", reads)
		}
		if !f.Pending(t.Context()) || !f.Damaged() {
			t.Error("the damage is not reported, but the last region cannot restore the latest backup")
		}
		if err := f.RepairFrom(t.Context(), f.keeper, crypt.Keys{}, "1"); !errors.Is(err, errLatestDamaged) {
			t.Errorf("RepairFrom: got %v, want %v", err, errLatestDamaged)
		}
		time.Sleep(20 * time.Minute)
		if f.Pending(t.Context()) {
			t.Error("copies are still pending after the next backup")
		}
		f.expectCurrent(0)
	})
}

// distantArchive delays each Put, and records the most concurrent calls.
type distantArchive struct {
	blobs.Archive

	mu            sync.Mutex
	running, most int
}

func (a *distantArchive) addRunning(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running += n
	a.most = max(a.most, a.running)
}

func (a *distantArchive) Put(ctx context.Context, name string, body []byte) error {
	a.addRunning(1)
	defer a.addRunning(-1)
	time.Sleep(100 * time.Millisecond)
	return a.Archive.Put(ctx, name, body)
}

func TestOnlySmallFilesAreCopiedWithHighConcurrency(t *testing.T) {
	for size, want := range map[int]int{smallObject: smallCopyWorkers, smallObject + 1: copyWorkers} {
		synctest.Test(t, func(t *testing.T) {
			from, to := mem.New(0).Archive(), &distantArchive{Archive: mem.New(0).Archive()}
			var err error
			for i := range copyBatch {
				err = errors.Join(err, from.Put(t.Context(), fmt.Sprint(objectname.AuditPrefix, i), make([]byte, size)))
			}
			all := func(string) bool { return true }
			err = errors.Join(err, Copier{From: from, To: to}.CopyMissing(t.Context(), objectname.AuditPrefix, all, nil))
			if err != nil || to.most != want {
				t.Errorf("files of %d bytes: %d concurrent copies, expected %d; error: %v", size, to.most, want, err)
			}
		})
	}
}
