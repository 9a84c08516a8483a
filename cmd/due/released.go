// Package due reports which scheduled tasks are overdue.
//
// Deprecated: The code is now in cmd/internal/jobs. This package remains for compatibility.
package due

import (
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// Tasks reports for "backup", "gc" and "retention" whether the schedule has called for a run since the last run ended.
// It omits tasks that are disabled, have no schedule, or cannot be read.
//
// Deprecated: Use the admin API's GetStatus, or the metrics.
func Tasks(c *config.Config, ledger meta.Ledger, now time.Time) map[string]bool {
	return jobs.DueTasks(c, ledger, now)
}
