package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/lifecycle"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
)

// leadLifecycle gives the node the duties of trash, retention and usage. now may be nil.
func (r *registry) leadLifecycle(ledger meta.Ledger, now func() time.Time) {
	if now == nil {
		now = time.Now
	}
	k := lifecycle.Keeper{Ledger: ledger, Log: r.log, Now: now}
	r.node.Lead(cluster.Duty{Name: "trash", Run: func(ctx context.Context, _ cluster.Leadership) error { return k.Tidy(ctx) }})
	r.node.Lead(cluster.Duty{Name: "retention", Run: func(ctx context.Context, _ cluster.Leadership) error { return k.Retain(ctx) }})
	r.node.Lead(cluster.Duty{Name: "usage", Run: func(ctx context.Context, _ cluster.Leadership) error { return k.Measure(ctx) }})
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
