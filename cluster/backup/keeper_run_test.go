package backup

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var errDown = fmt.Errorf("connection refused: %w", blobs.ErrUnavailable)

// TestConcurrentLeadersAreSafe runs the whole scenario with a deposed leader that keeps running alongside its successor.
func TestConcurrentLeadersAreSafe(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 10m", Keep: 1}, func(w *fixture) {
		first, second := w.lead(), w.lead()
		scenario(w)
		first()
		second()
		last := w.lead()
		time.Sleep(12 * time.Minute)
		synctest.Wait()
		last()
		w.checkConsistent()
	})
}

// TestCorruptUploadIsNotMarkedComplete covers BACKUP-1: a corrupt object is detected before the backup is marked
// complete, and the next attempt succeeds.
func TestCorruptUploadIsNotMarkedComplete(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1h", Keep: 1}, func(w *fixture) {
		damaged := ""
		w.changed = func(name string, body []byte) []byte {
			if damaged == "" && strings.HasSuffix(name, "rows-00000.zst") {
				damaged = name
				body = bytes.Clone(body)
				body[len(body)/2] ^= 1
			}
			return body
		}
		stop := w.lead()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if rows := w.rows(); len(rows) != 1 || rows[0].GetState() != metav1.BackupState_BACKUP_STATE_OPEN || w.metrics.count(StepFull) != 1 {
			t.Errorf("after a damaged upload: %v, %v", rows, w.metrics.failed)
		}
		if !strings.Contains(w.lines.String(), "level=ERROR") || !strings.Contains(w.lines.String(), damaged) {
			t.Errorf("nobody is told that %s was damaged: %s", damaged, w.lines)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		w.checkConsistent()
	})
}

// TestADamagedSegmentIsArchivedAgain checks that no entries are lost when a segment fails verification after its upload.
func TestADamagedSegmentIsArchivedAgain(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1h", Keep: 1}, func(w *fixture) {
		once := false
		w.changed = func(name string, body []byte) []byte {
			if !once && strings.Contains(name, "/log/") {
				once = true
				return body[:len(body)-1]
			}
			return body
		}
		stop := w.lead()
		time.Sleep(5 * time.Second)
		w.write(1)
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		if !once || w.metrics.count(StepLog) == 0 {
			t.Errorf("damaged: %v, failures %v", once, w.metrics.failed)
		}
		w.checkConsistent()
	})
}

// TestArchiveOutageIsReportedAndLosesNoEntries checks the log messages and metrics during an outage, and that archiving
// catches up afterwards.
func TestArchiveOutageIsReportedAndLosesNoEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withFixture(t, Config{Schedule: "@every 1h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		time.Sleep(time.Minute)
		w.archive.Set(blobstest.Fault{Action: "any", Before: errDown})
		for n := range 70 {
			w.write(n)
			time.Sleep(time.Minute)
			synctest.Wait()
		}
		if w.metrics.entries < 70 || w.metrics.waiting < 69*time.Minute || w.metrics.waiting > 71*time.Minute {
			t.Errorf("the lag is %d entries, %v", w.metrics.entries, w.metrics.waiting)
		}
		if w.metrics.count(StepLog) < 60 || w.metrics.count(StepFull) < 2 || w.metrics.count(StepFull) > 20 {
			t.Errorf("failures %v", w.metrics.failed)
		}
		if n := strings.Count(w.lines.String(), "log archiving failed"); n < 60 || n > 75 {
			t.Errorf("it was told %d times in 70 minutes", n)
		}
		w.archive.Set()
		time.Sleep(15 * time.Minute)
		synctest.Wait()
		if w.metrics.entries != 0 || w.metrics.waiting != 0 {
			t.Errorf("the lag is still %d entries, %v", w.metrics.entries, w.metrics.waiting)
		}
		stop()
		w.checkConsistent()
	})
}

// TestLogGapTriggersFullBackup checks that a full backup starts immediately, regardless of the schedule, if entries were
// compacted before they were archived.
func TestLogGapTriggersFullBackup(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		w.write(0)
		time.Sleep(time.Minute)
		stop()
		for n := range 5 {
			w.write(n)
		}
		w.compacted, _ = w.state.Hash()
		w.write(6)
		stop = w.lead()
		time.Sleep(time.Minute)
		synctest.Wait()
		w.write(7)
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		if !strings.Contains(w.lines.String(), "compacted before it was archived") {
			t.Error("nobody is told of the gap")
		}
		w.checkConsistent()
	})
}

// TestIdleClusterWritesFewSegments checks that an hour of clock ticks produces only a few segments, while a write is
// archived promptly together with the pending ticks.
func TestIdleClusterWritesFewSegments(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		time.Sleep(time.Minute)
		segments := func() int {
			all, err := OpenLog(w.store, "c0", 1).Segments(t.Context())
			w.check(err)
			return len(all)
		}
		before := segments()
		for range 60 {
			w.tick()
			time.Sleep(time.Minute)
			synctest.Wait()
		}
		if n := segments() - before; n < 5 || n > 7 {
			t.Errorf("%d segments of an idle hour", n)
		}
		if w.metrics.entries != 0 {
			t.Errorf("ticks count as a lag of %d", w.metrics.entries)
		}
		before = segments()
		w.tick()
		w.write(1)
		time.Sleep(shipInterval + time.Second)
		synctest.Wait()
		if n := segments() - before; n != 1 {
			t.Errorf("a write made %d segments in %v", n, shipInterval)
		}
		stop()
		w.checkConsistent()
	})
}

// TestLargeLogIsSplitAndRestored archives a log that needs several segments, of which only the last records the head of
// the hash chain.
//
//test:norace
func TestLargeLogIsSplitAndRestored(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		time.Sleep(time.Minute)
		for n := range 400 {
			w.must(push(n, 60_000))
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		all, err := OpenLog(w.store, "c0", 1).Segments(t.Context())
		if err != nil || len(all) < 3 {
			t.Errorf("%d segments, %v", len(all), err)
		}
		w.checkConsistent()
	})
}

// TestDetectsOtherClusterWithSameID checks that the Keeper reports archived segments that do not match its own log.
func TestDetectsOtherClusterWithSameID(t *testing.T) {
	for name, c := range map[string]struct {
		wait time.Duration
		make func(w *fixture) *Segment
	}{
		"it is ahead": {0, func(w *fixture) *Segment { return segmentOf(sampleLog(w.t), 10, 90) }},
		"its last entries differ": {0, func(w *fixture) *Segment {
			applied, _ := w.state.Hash()
			return segmentOf(sampleLog(w.t), applied-1, applied)
		}},
		"it was quicker": {5 * time.Second, func(w *fixture) *Segment {
			applied, _ := w.state.Hash()
			return segmentOf(sampleLog(w.t), applied, applied+1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
				w.write(0)
				w.write(1)
				stop := func() {}
				if c.wait > 0 {
					stop = w.lead()
					time.Sleep(c.wait)
					synctest.Wait()
				}
				putSegment(t, w.store, c.make(w))
				if c.wait == 0 {
					stop = w.lead()
				} else {
					w.write(2)
				}
				time.Sleep(3 * time.Second)
				synctest.Wait()
				stop()
				if text := w.lines.String(); !strings.Contains(text, "another cluster with id c0 writes here") || w.metrics.count(StepLog) == 0 {
					t.Errorf("nobody is told: %s", text)
				}
			})
		})
	}
}

// TestDeletionRequiresStoreOwnership covers GC-9. While ownership is not proved, checkedArchive fails the test on any
// deletion.
func TestDeletionRequiresStoreOwnership(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 10m", Keep: 1}, func(w *fixture) {
		w.owns = errors.New("it belongs to cluster c9")
		stop := w.lead()
		scenario(w)
		scenario(w)
		stop()
		if w.metrics.count(StepRetain) == 0 || !strings.Contains(w.lines.String(), "nothing is deleted: it belongs to cluster c9") {
			t.Errorf("nobody is told: %s", w.lines)
		}
		complete := 0
		for _, b := range w.rows() {
			if b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
				complete++
			}
		}
		if complete != 1 {
			t.Errorf("%d complete backups: retention does not wait for the store", complete)
		}
		w.owns = nil
		stop = w.lead()
		time.Sleep(12 * time.Minute)
		synctest.Wait()
		stop()
		w.checkConsistent()
	})
}

func TestPostponedRetentionIsNoFailure(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 10m", Keep: 1}, func(w *fixture) {
		w.owns = job.ErrPostponed
		stop := w.lead()
		scenario(w)
		scenario(w)
		stop()
		if w.metrics.count(StepRetain) > 0 {
			t.Errorf("retention failed: %s", w.lines)
		}
	})
}

// TestEmptyArchiveTriggersBackup simulates an archive that was emptied, or whose location was changed in the
// configuration.
func TestEmptyArchiveTriggersBackup(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		time.Sleep(time.Minute)
		w.write(1)
		time.Sleep(time.Minute)
		stop()
		w.emptied = true
		for o, err := range w.store.List(t.Context(), "", "") {
			w.check(err)
			w.check(w.store.Delete(t.Context(), o.Key))
		}
		stop = w.lead()
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		w.emptied = false
		if !strings.Contains(w.lines.String(), "is missing from the backup storage") {
			t.Error("nobody is told")
		}
		w.checkConsistent()
	})
}

// TestEarlierIncarnationLogExpiresWithLastSnapshot checks that the log from before a recovery is deleted once no snapshot
// can use it (BACKUP-5).
func TestEarlierIncarnationLogExpiresWithLastSnapshot(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1h", Keep: 1}, func(w *fixture) {
		stop := w.lead()
		for n := range 2 {
			w.write(n)
			time.Sleep(10 * time.Minute)
		}
		synctest.Wait()
		stop()
		w.must(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "n1", Life: "l2"}}})
		stop = w.lead()
		for n := range 3 {
			w.write(n)
			time.Sleep(time.Hour)
		}
		synctest.Wait()
		stop()
		for o, err := range w.store.List(t.Context(), folder("c0", 1), "") {
			t.Errorf("left over of the earlier life: %s, %v", o.Key, err)
		}
		if w.metrics.count(StepRetain) > 0 {
			t.Errorf("failures %v", w.metrics.failed)
		}
	})
}

// TestRequestedBackupIsCompletedAndHeld checks that a request is replicated, so that a later leader completes it, and
// that retention keeps a backup on hold.
func TestRequestedBackupIsCompletedAndHeld(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1h", Keep: 1}, func(w *fixture) {
		k, err := New(w.cfg)
		if err != nil {
			t.Fatal(err)
		}
		by := &metav1.Envelope{Actor: &metav1.Actor{Name: "olivia"}}
		id, err := k.Request(t.Context(), by, true)
		if err != nil {
			t.Fatal(err)
		}
		stop := w.lead()
		time.Sleep(5*time.Hour + 30*time.Minute)
		synctest.Wait()
		rows := w.rows()
		if len(rows) != 2 || rows[0].ID != id || !rows[0].GetHold() || rows[0].GetState() != metav1.BackupState_BACKUP_STATE_COMPLETE ||
			rows[0].GetOpened().GetActor() != "olivia" {
			t.Errorf("rows %v", rows)
		}
		w.must(retireBackup(id, true))
		time.Sleep(time.Minute)
		synctest.Wait()
		stop()
		w.checkConsistent()
		if rows := w.rows(); len(rows) != 1 {
			t.Errorf("after the release: %v", rows)
		}
	})
}

// TestUnfinishedBackupIsRetiredAfterADay covers a file backup whose writer crashed and a snapshot that cannot be written.
// A backup on hold is not retired.
//
//test:norace
func TestUnfinishedBackupIsRetiredAfterADay(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1}, func(w *fixture) {
		lost, held := NewID(), NewID()
		w.must(openBackup(lost, PlaceFile, false))
		w.must(openBackup(held, PlaceFile, true))
		w.archive.Set(blobstest.Fault{Action: "put", Before: errDown})
		stop := w.lead()
		states := func() map[string]metav1.BackupState {
			out := map[string]metav1.BackupState{}
			for _, b := range w.rows() {
				out[b.ID] = b.GetState()
			}
			return out
		}
		for range 23 {
			w.skipHour()
		}
		synctest.Wait()
		if s := states(); len(s) != 3 || s[lost] != metav1.BackupState_BACKUP_STATE_OPEN {
			t.Errorf("after 23 hours: %v", s)
		}
		for range 3 {
			w.skipHour()
		}
		time.Sleep(2 * retryMax)
		synctest.Wait()
		s := states()
		if _, exists := s[lost]; exists || s[held] != metav1.BackupState_BACKUP_STATE_OPEN || len(s) != 2 {
			t.Errorf("after 26 hours: %v", s)
		}
		w.archive.Set()
		w.must(retireBackup(held, true))
		time.Sleep(time.Hour)
		synctest.Wait()
		stop()
		w.checkConsistent()
	})
}

// TestFileBackupIsRecordedAndExpires checks that the record is opened before the view is taken, is retired if writing
// fails, and is kept for KeepFor once complete.
func TestFileBackupIsRecordedAndExpires(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 1, KeepFor: 3 * time.Hour}, func(w *fixture) {
		k, err := New(w.cfg)
		if err != nil {
			t.Fatal(err)
		}
		w.write(1)
		by := &metav1.Envelope{Actor: &metav1.Actor{Name: "olivia"}}
		full := &fullDisk{room: 1500}
		if _, _, err := k.SaveFile(t.Context(), by, true, func(string) error { return nil }, full); !errors.Is(err, errNoSpace) {
			t.Errorf("a full disk: %v", err)
		}
		if rows := w.rows(); len(rows) != 1 || rows[0].GetState() != metav1.BackupState_BACKUP_STATE_RETIRED {
			t.Errorf("after a full disk: %v", rows)
		}
		var b bytes.Buffer
		opened := ""
		id, out, err := k.SaveFile(t.Context(), by, false, func(id string) error { opened = id; return nil }, &b)
		if err != nil || opened != id {
			t.Fatalf("opened %s, %s, %v", opened, id, err)
		}
		s, err := OpenTar("f", bytes.NewReader(b.Bytes()), int64(b.Len()))
		if err != nil {
			t.Fatal(err)
		}
		w.check(s.Verify(t.Context(), nil))
		m := s.Manifest()
		for _, row := range w.rows() {
			if row.ID == id && m.Index < row.GetOpened().GetIndex() {
				t.Errorf("opened at %d after its view of %d", row.GetOpened().GetIndex(), m.Index)
			}
		}
		w.must(&metav1.Command{Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
			Id: id, Index: m.Index, Term: m.Term, ClusterTime: m.ClusterTime, WallTime: m.WallTime, Name: "f", Size: out.Size, Sha256: out.SHA256}}})
		stop := w.lead()
		protected := func() (n int) {
			for _, b := range w.rows() {
				if b.GetPlace() == PlaceFile {
					n++
				}
			}
			return n
		}
		time.Sleep(2 * time.Hour)
		w.tick()
		time.Sleep(time.Minute)
		if protected() != 1 {
			t.Errorf("%d rows of files after two hours", protected())
		}
		time.Sleep(2 * time.Hour)
		w.tick()
		time.Sleep(time.Minute)
		synctest.Wait()
		if protected() != 0 {
			t.Errorf("%d rows of files after four hours", protected())
		}
		stop()
		w.checkConsistent()
	})
}

var errNoSpace = errors.New("no space left on device")

// fullDisk is a writer that fails after room bytes.
type fullDisk struct{ room int }

func (f *fullDisk) Write(p []byte) (int, error) {
	if f.room -= len(p); f.room < 0 {
		return 0, errNoSpace
	}
	return len(p), nil
}

// TestOldClusterVersionDisablesBackups checks that no command is proposed that other nodes may not know (META-7).
func TestOldClusterVersionDisablesBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixtureAtVersion(t, Config{}, minClusterVersion-1)
		stop := w.lead()
		w.write(1)
		time.Sleep(time.Hour)
		synctest.Wait()
		stop()
		if w.proposals != 0 || w.calls != 0 {
			t.Errorf("%d proposals, %d calls", w.proposals, w.calls)
		}
	})
}

func TestDueReason(t *testing.T) {
	const hour = int64(time.Hour)
	now := time.Date(2026, 11, 26, 12, 0, 0, 0, time.UTC)
	k, err := New(Config{Ledger: &fixture{}, Logger: newTestLogger(), Metrics: &fakeMetrics{}, Schedule: "0 3 * * *"})
	if err != nil {
		t.Fatal(err)
	}
	complete := func(opened time.Time, clock int64) meta.BackupItem {
		return meta.BackupItem{ID: "a", Backup: &metav1.Backup{State: metav1.BackupState_BACKUP_STATE_COMPLETE, Place: PlaceArchive, Index: 50,
			Name:   fmt.Sprintf("%s%020d-a/", fullFolder("c0", 1), 50),
			Opened: &metav1.Stamp{Index: 40, WallTime: opened.UnixNano(), ClusterTime: clock}}}
	}
	for name, c := range map[string]struct {
		opened      time.Time
		age         int64
		incarnation uint64
		logFrom     uint64
		due         bool
	}{
		"since this morning":            {now.Add(-9 * time.Hour), 9 * hour, 1, 0, false},
		"since last night before three": {now.Add(-10 * time.Hour), 10 * hour, 1, 0, true},
		"of an earlier life":            {now.Add(-time.Hour), hour, 2, 0, true},
		"the log goes on beyond it":     {now.Add(-time.Hour), hour, 1, 51, true},
		"the log goes back to it":       {now.Add(-time.Hour), hour, 1, 50, false},
		"the clock was a year ahead":    {now.Add(8760 * time.Hour), 25 * hour, 1, 0, true},
		"the clock is a year ahead now": {now.Add(-8760 * time.Hour), hour, 1, 0, true},
		"the clock went back an hour":   {now.Add(time.Hour), hour, 1, 0, false},
	} {
		k.setLogFrom(c.logFrom)
		s := &backupState{clusterID: "c0", incarnation: c.incarnation, clock: c.age, rows: []meta.BackupItem{complete(c.opened, 0)}}
		if reason := k.dueReason(s, now); (reason != "") != c.due {
			t.Errorf("%s: due %q", name, reason)
		}
	}
	if k.dueReason(&backupState{}, now) == "" {
		t.Error("without any: not due")
	}
}

// TestScheduleThatNeverFiresIsRejected guards against a schedule for which a backup would always be due.
func TestScheduleThatNeverFiresIsRejected(t *testing.T) {
	for s, good := range map[string]bool{"0 3 31 2 *": false, "0 3 31 4,6,9,11 *": false, "0 3 29 2 *": true, "0 3 31 * *": true} {
		if _, err := ParseSchedule(s); (err == nil) != good {
			t.Errorf("%q: %v", s, err)
		}
	}
}

// TestWeekdayScheduleSkipsWeekend checks that the shorter interval between weekdays does not make a backup due on a
// weekend.
func TestWeekdayScheduleSkipsWeekend(t *testing.T) {
	k, err := New(Config{Ledger: &fixture{}, Logger: newTestLogger(), Metrics: &fakeMetrics{}, Schedule: "0 3 * * 1-5"})
	if err != nil {
		t.Fatal(err)
	}
	friday := time.Date(2026, 11, 27, 3, 0, 1, 0, time.Local)
	row := meta.BackupItem{ID: "a", Backup: &metav1.Backup{State: metav1.BackupState_BACKUP_STATE_COMPLETE, Place: PlaceArchive, Index: 50,
		Name: fmt.Sprintf("%s%020d-a/", fullFolder("c0", 1), 50), Opened: &metav1.Stamp{Index: 40, WallTime: friday.UnixNano()}}}
	for after, due := range map[time.Duration]bool{30 * time.Hour: false, 71 * time.Hour: false, 72 * time.Hour: true} {
		s := &backupState{clusterID: "c0", incarnation: 1, clock: int64(after), rows: []meta.BackupItem{row}}
		if reason := k.dueReason(s, friday.Add(after)); (reason != "") != due {
			t.Errorf("%v after Friday: due %q", after, reason)
		}
	}
}

func TestConfigErrorsNameFieldAndLimit(t *testing.T) {
	err := Config{Schedule: "sometimes", Keep: 1001, KeepFor: -1, Archive: &checkedArchive{}}.Validate()
	for _, want := range []string{"ledger", `schedule "sometimes"`, "keep 1001: must be 1 to 1000", "keepfor -1ns", "owns must be set"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}

// TestRewritingIdenticalObjectSucceeds covers BACKUP-2: an identical object from another leader or an earlier attempt is
// accepted, and a different one is an error.
func TestRewritingIdenticalObjectSucceeds(t *testing.T) {
	r := newRecorder(t)
	_, to, _ := folderOf(r)
	for range 2 {
		if _, err := write(t.Context(), r.view(), "v1", &idempotentSink{*to}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := write(t.Context(), r.view(), "v2", &idempotentSink{*to}, nil); !errors.Is(err, blobs.ErrExists) {
		t.Errorf("with other bytes: %v", err)
	}
}

func TestLogArchivingStartsDuringFirstSnapshot(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Keep: 2}, func(w *fixture) {
		slow := make(chan struct{})
		w.archive.Set(blobstest.Fault{Action: "put", Wait: slow})
		time.Sleep(shipInterval * 6 / 10) // makes the snapshot start before the first poll for log entries
		stop := w.lead()
		for n := range 30 {
			time.Sleep(shipInterval / 10)
			w.write(n)
		}
		close(slow)
		time.Sleep(time.Minute)
		stop()
		if rows := w.rows(); len(rows) != 1 {
			t.Errorf("%d snapshots, expected one with all of the log behind it:\n%s", len(rows), w.lines.String())
		}
	})
}
