package config

import (
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
)

// checkSchedule returns "" for a valid schedule, and otherwise the expected form and the parse error. It accepts a
// schedule without a positive interval; see resolveSchedules.
func checkSchedule(s, expected string) string {
	if _, err := schedule.Parse(s); err != nil && !errors.Is(err, schedule.ErrNoInterval) {
		return fmt.Sprintf("%s (%s)", expected, err)
	}
	return ""
}

// noInterval records a key that is set to @every without a positive duration, and the default that replaces it.
type noInterval struct {
	path, fallback string
	err            error
}

// resolveSchedules replaces a schedule without a positive interval by the default. Earlier releases treated it as one
// second, and their nodes must still start.
func (c *Config) resolveSchedules(p *parser) {
	for _, s := range []struct {
		path, def string
		at        *string
	}{{"gc.schedule", gc.DefaultSchedule, &c.GC.Schedule}, {"backup.schedule", backup.DefaultSchedule, &c.Backup.Schedule}} {
		if _, err := schedule.Parse(*s.at); errors.Is(err, schedule.ErrNoInterval) {
			p.noIntervals = append(p.noIntervals, noInterval{s.path, s.def, err})
			*s.at = s.def
		}
	}
}

// checkSchedules rejects a schedule without a positive interval on a new node. A node with existing state uses the
// default.
func (v *validator) checkSchedules() {
	for _, s := range v.keys.noIntervals {
		if errors.Is(cluster.HasState(v.Cluster.DataDir), cluster.ErrHasState) {
			v.notice(s.path, "%s; until then, %s is used", s.err, s.fallback)
		} else {
			v.reject(s.path, s.err)
		}
	}
}
