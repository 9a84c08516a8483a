package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// DueTasks answers for backup, gc and retention whether the schedule has asked for a run since the last one ended. A task that
// never ran is due. One that is off, has no schedule or cannot be read is left out. Safe for concurrent use.
func DueTasks(c *config.Config, ledger meta.Ledger, now time.Time) map[string]bool {
	due := map[string]bool{}
	judge := func(task, when string, ended *metav1.Stamp) {
		if times, err := schedule.Parse(when); err == nil { // else it is empty, or never
			next := times.Next(time.Unix(0, ended.GetWallTime()))
			due[task] = !next.IsZero() && next.Before(now)
		}
	}
	_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // health tells of a state that cannot be read
		if rows, err := v.Backups(); err == nil && c.Backup.Enabled {
			judge("backup", c.Backup.Schedule, lastBackup(rows))
		}
		if cycles, err := v.Cycles(1); err == nil && c.GC.Enabled {
			judge("gc", c.GC.Schedule, append(cycles, nil)[0].GetEnded())
		}
		if r, err := v.Retention(); err == nil && r.Doubt() == nil { // in doubt it waits for an approval, and says so
			judge("retention", r.Policy.GetSchedule(), r.State.GetScheduled())
		}
		return nil
	})
	return due
}

// lastBackup answers when the newest snapshot in the archive was complete; nil without one.
func lastBackup(rows []meta.BackupItem) (last *metav1.Stamp) {
	for _, b := range rows {
		if b.GetPlace() == backup.PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE && b.GetCompleted().GetIndex() > last.GetIndex() {
			last = b.GetCompleted()
		}
	}
	return last
}
