package jobs

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// DueTasks reports for "backup", "gc" and "retention" whether the schedule has called for a run since the last run ended,
// so that one alert fits every schedule. A task that has never run is due. A task that is disabled, has no schedule or
// cannot be read is omitted.
//
// DueTasks reads the local state, so it works on every node and without a quorum. It starts nothing, and is safe for
// concurrent use.
func DueTasks(c *config.Config, ledger meta.Ledger, now time.Time) map[string]bool {
	due := map[string]bool{}
	evaluate := func(task, spec string, ended *metav1.Stamp) {
		if times, err := schedule.Parse(spec); err == nil { // an empty schedule and "never" do not parse
			next := times.Next(time.Unix(0, ended.GetWallTime()))
			due[task] = !next.IsZero() && next.Before(now)
		}
	}
	_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // health checks report an unreadable state
		if rows, err := v.Backups(); err == nil && c.Backup.Enabled {
			evaluate("backup", c.Backup.Schedule, lastBackup(rows))
		}
		if cycles, err := v.Cycles(1); err == nil && c.GC.Enabled {
			evaluate("gc", c.GC.Schedule, append(cycles, nil)[0].GetEnded())
		}
		schedules, _ := v.Schedules() // an unreadable state has none
		for _, s := range schedules {
			if !due["retention"] && s.Doubt() == nil { // otherwise the schedule is waiting for an approval
				evaluate("retention", s.State.GetSchedule(), s.State.GetScheduled())
			}
		}
		return nil
	})
	return due
}

// lastBackup returns when the newest snapshot in the backup location was completed, or nil if there is none.
func lastBackup(rows []meta.BackupItem) (last *metav1.Stamp) {
	for _, b := range rows {
		archived := b.GetPlace() == backup.PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if archived && b.GetCompleted().GetIndex() > last.GetIndex() {
			last = b.GetCompleted()
		}
	}
	return last
}
