package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/lifecycle"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// openLifecycle registers the leader jobs that expire the trash, apply retention, rename repositories and measure storage usage.
func (r *registry) openLifecycle(context.Context) error {
	now := r.process.faults.Now()
	if now == nil {
		now = time.Now
	}
	k := lifecycle.Keeper{Ledger: r.ledger, Log: r.log, Now: now}
	addLeaderJob(r.node, "trash", k.Tidy)
	addLeaderJob(r.node, "retention", k.Retain)
	addLeaderJob(r.node, "rename", k.Rename)
	addLeaderJob(r.node, "usage", k.Measure)
	return nil
}

// adminLifecycle returns the admin API's configuration for trash and retention.
func adminLifecycle(c *config.Config) admin.Lifecycle {
	return admin.Lifecycle{
		Rest:            pace.Rest,
		RestInteractive: pace.RestInteractive,
		RestAfter:       250 * time.Millisecond,
		CheckSchedule: func(text string) error {
			_, err := schedule.Parse(text)
			return err
		},
		Retired: func() time.Time { return backupExpiry(c, time.Now().Add(c.GC.Grace)) },
	}
}

// backupExpiry returns when a snapshot from the given time is both older than backup.keepfor and followed by backup.keep
// newer ones.
func backupExpiry(c *config.Config, taken time.Time) time.Time {
	byAge, byCount := taken.Add(c.Backup.KeepFor), taken
	if times, err := schedule.Parse(c.Backup.Schedule); err == nil && c.Backup.Enabled {
		for range c.Backup.Keep {
			byCount = times.Next(byCount)
		}
	}
	if byCount.After(byAge) {
		return byCount
	}
	return byAge
}
