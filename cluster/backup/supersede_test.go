package backup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// runningCopy is another copy of the cluster. objection is the result of MaySupersede.
type runningCopy struct{ objection error }

func (runningCopy) Seen() (through uint64, running bool) { return 0, true }
func (c runningCopy) MaySupersede(context.Context) error { return c.objection }

// TestBackupsContinueAfterThoseOfAnotherCopy covers BACKUP-10.
func TestBackupsContinueAfterThoseOfAnotherCopy(t *testing.T) {
	for name, length := range map[string]uint64{"the same name": 1, "an overlap": 2, "far ahead": 60} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, Config{Schedule: "@every 1000h", Copies: runningCopy{}}, func(w *fixture) {
				writeBesideCopy(w, length)
				place, _ := parseName((&backupState{rows: w.rows()}).latest().GetName() + manifestName)
				w.checkRestore(place)
				if len(w.rows()) != 2 {
					t.Errorf("got %d full backups, expected one more than the first", len(w.rows()))
				}
			})
		})
	}
}

func TestBackupsOfANewerCopyAreNotSuperseded(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 1000h", Copies: runningCopy{errors.New("outdated")}}, func(w *fixture) {
		writeBesideCopy(w, 60)
		if len(w.rows()) != 1 || w.metrics.count(StepLog) == 0 {
			t.Errorf("got %d full backups and %d failures", len(w.rows()), w.metrics.count(StepLog))
		}
	})
}

// writeBesideCopy runs the Keeper while another copy archives a segment with the given number of entries.
func writeBesideCopy(w *fixture, length uint64) {
	defer w.lead()()
	time.Sleep(13 * time.Second)
	synctest.Wait()
	applied, _ := w.State()
	putSegment(w.t, w.store, segmentOf(sampleLog(w.t), applied, applied+length))
	for i := range 3 {
		w.write(i)
		time.Sleep(shipInterval)
	}
	time.Sleep(time.Minute)
	synctest.Wait()
}
