package config

import (
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
)

// checkSchedule answers what was expected instead of a text that is no schedule, and why; empty when it is one. One that has an
// interval of nothing passes: see settleSchedules.
func checkSchedule(s, expected string) string {
	if _, err := schedule.Parse(s); err != nil && !errors.Is(err, schedule.ErrNoInterval) {
		return fmt.Sprintf("%s (%s)", expected, err)
	}
	return ""
}

// noInterval is a key that says @every and no time above zero, and what counts in its place.
type noInterval struct {
	path, counts string
	err          error
}

// settleSchedules puts the default where an interval is none. Releases before this one took it for a second, and their nodes go on.
func (c *Config) settleSchedules(k *keyring) {
	for _, s := range []struct {
		path, def string
		at        *string
	}{{"gc.schedule", gc.DefaultSchedule, &c.GC.Schedule}, {"backup.schedule", backup.DefaultSchedule, &c.Backup.Schedule}} {
		if _, err := schedule.Parse(*s.at); errors.Is(err, schedule.ErrNoInterval) {
			k.noIntervals = append(k.noIntervals, noInterval{s.path, s.def, err})
			*s.at = s.def
		}
	}
}

// schedules refuses to a new node an interval that is none; one that has a state goes on by the default.
func (e *examination) schedules() {
	for _, s := range e.keys.noIntervals {
		if errors.Is(cluster.HasState(e.Cluster.DataDir), cluster.ErrHasState) {
			e.tell(s.path, "%s; until then, %s is used", s.err, s.counts)
		} else {
			e.refuse(s.path, s.err)
		}
	}
}
