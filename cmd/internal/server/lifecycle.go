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

// leadLifecycle gives the node the duties of trash, retention and usage. now may be nil.
func (r *registry) openLifecycle(context.Context) error {
	now := r.faults.Now()
	if now == nil {
		now = time.Now
	}
	k := lifecycle.Keeper{Ledger: r.ledger, Log: r.log, Now: now}
	addLeaderJob(r.node, "trash", k.Tidy)
	addLeaderJob(r.node, "retention", k.Retain)
	addLeaderJob(r.node, "usage", k.Measure)
	return nil
}

// lifecycleOf is what the operators' API needs for them.
func lifecycleOf(c *config.Config) admin.Lifecycle {
	return admin.Lifecycle{
		Rest: pace.Rest,
		CheckSchedule: func(text string) error {
			_, err := schedule.Parse(text)
			return err
		},
		Retired: func() time.Time { return retiredBy(c, time.Now().Add(c.GC.Grace)) },
	}
}

// retiredBy is when a snapshot of that time is both older than backup.keepfor and followed by backup.keep others.
func retiredBy(c *config.Config, taken time.Time) time.Time {
	old, followed := taken.Add(c.Backup.KeepFor), taken
	if times, err := schedule.Parse(c.Backup.Schedule); err == nil && c.Backup.Enabled {
		for range c.Backup.Keep {
			followed = times.Next(followed)
		}
	}
	if followed.After(old) {
		return followed
	}
	return old
}
