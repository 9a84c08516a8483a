package scrub

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// problem returns why the pass does not advance, or that layers could not be checked. Lost layers are no failure of the job.
func (j *Job) problem(ctx context.Context) error {
	return j.view(ctx, func(v *meta.View) error {
		s, summaryErr := j.cfg.Schedule.Summary(v)
		paused, err := v.Paused()
		if err := cmp.Or(summaryErr, err); err != nil {
			return err
		}
		switch {
		case paused, s.OldestCheck.IsZero(): // The scrub waits for the end of the pause or of the upgrade.
		case s.Problem != "":
			return health.Advise(errors.New(s.Problem), "fix the store; the scrub then continues by itself")
		case s.Unreadable:
			return health.Advise(errors.New("some layers could not be read or repaired"),
				"fix the errors that `pontoon storage status` lists, and run `pontoon storage scrub --wait`")
		}
		return nil
	})
}

// reportSchedule reports when the last slice was checked, and when the next is due.
func (j *Job) reportSchedule(ctx context.Context) {
	var last, next time.Time
	_ = j.view(ctx, func(v *meta.View) error { // problem reports an unreadable state.
		row, err := v.Scrub()
		if err != nil || row == nil {
			return err
		}
		pass := row.GetRunning()
		finished := pass.GetCursor().GetSlice()
		if finished > 0 || row.GetLast() != nil {
			last = time.Unix(0, slices.Max(row.GetChecked()))
		}
		paused, err := v.Paused()
		if !paused && j.cfg.Schedule.Enabled(row) {
			next = time.Unix(0, pass.GetStarted().GetWallTime()).Add(j.cfg.Schedule.Interval / meta.ScrubSlices * time.Duration(finished+1))
		}
		return err
	})
	health.Schedule(ctx, last, next)
}
