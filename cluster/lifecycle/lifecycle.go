// Package lifecycle provides the leader jobs for the trash, retention, renames and usage history.
//
// [Keeper.Tidy] expires trash entries, pins and freezes, and keeps the trash within its quotas. [Keeper.Retain] runs
// retention on the schedules of the registry and of projects, one run at a time.
// [Keeper.Measure] records each project's storage usage once a day. [Keeper.Rename] completes or undoes renames.
//
// # Guarantees
//
//   - A new leader resumes from the replicated state.
//   - Two leaders that run at the same time do no harm, because every effect is a command that the state machine
//     validates again (CLUSTER-3).
//
// # Non-guarantees
//
//   - Work does not start at an exact time. It is noticed within a minute of becoming due, and not at all without a
//     leader.
package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pollInterval is how often Tidy and Retain check the local state for due work.
const pollInterval = 5 * time.Second

// A scan for expired rows starts once in expiryInterval, and runs expirySteps steps in each poll.
const expiryInterval, expirySteps = 24 * time.Hour, 20

// maxRetryDelay limits the interval after errors.
const maxRetryDelay = 30 * time.Second

// Keeper implements the leader jobs. All fields are required.
type Keeper struct {
	Ledger meta.Ledger
	Log    *slog.Logger
	// Now returns the current time for schedules.
	Now func() time.Time
}

// Tidy expires trash entries, pins, freezes, tag history and advisories, and enforces the trash quotas, until ctx is done.
func (k Keeper) Tidy(ctx context.Context) error {
	scan, begun := &meta.ExpiryScan{}, time.Now()
	return k.poll(ctx, pollInterval, func(ctx context.Context) error {
		if scan.Done() && time.Since(begun) >= expiryInterval {
			scan, begun = &meta.ExpiryScan{}, time.Now()
		}
		if err := k.tidy(ctx); err != nil {
			return err
		}
		return k.expireRows(ctx, scan)
	})
}

// expireRows continues a scan for a limited number of steps.
func (k Keeper) expireRows(ctx context.Context, scan *meta.ExpiryScan) error {
	throttle := pace.Rest(ctx)
	for i := 0; i < expirySteps && !scan.Done(); i++ {
		var step *metav1.Tidy
		err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			step, err = scan.Next(v)
			return err
		})
		if step != nil {
			_, err = k.propose(ctx, "trash", &metav1.Command{Kind: &metav1.Command_Tidy{Tidy: step}})
		}
		if err := cmp.Or(err, throttle()); err != nil {
			return fmt.Errorf("expire tag history and advisories: %w", err)
		}
	}
	return nil
}

// Retain runs retention whenever it is due, until ctx is done.
func (k Keeper) Retain(ctx context.Context) error {
	health.Watch(ctx, k.checkWaiting)
	return k.poll(ctx, pollInterval, k.retain)
}

// poll calls work until ctx is done, less often while it fails. It reports failures and the recovery, and work reports the rest.
func (k Keeper) poll(ctx context.Context, interval time.Duration, work func(context.Context) error) error {
	backoff := job.Backoff{Initial: interval, Max: maxRetryDelay}
	pause, failing := interval, false
	for pace.Wait(ctx, pause) {
		err := work(ctx)
		if err != nil && ctx.Err() == nil {
			pause = backoff.Next(pause)
			k.Log.Warn("a leader job failed; retrying", "after", pause, "error", err)
		} else {
			pause = interval
		}
		if err != nil || failing {
			health.Done(ctx, err, time.Now().Add(pause))
		}
		failing = err != nil
	}
	return nil
}

// tidy proposes cleanup commands until no cleanup is due.
func (k Keeper) tidy(ctx context.Context) error {
	for throttle, first := pace.Rest(ctx), true; ; first = false {
		var cleanups []*metav1.Tidy
		err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			if cleanups, err = v.Chores(); first && len(cleanups) == 0 && err == nil {
				cleanups, err = k.expireFreezes(v)
			}
			return err
		})
		if err != nil {
			return err
		}
		if len(cleanups) == 0 {
			health.Done(ctx, nil, time.Now().Add(pollInterval))
			return nil
		}
		for _, c := range cleanups {
			_, err := k.propose(ctx, "trash", &metav1.Command{Kind: &metav1.Command_Tidy{Tidy: c}})
			if err := cmp.Or(err, throttle()); err != nil {
				return fmt.Errorf("clean up the trash: %w", err)
			}
		}
	}
}

// expireFreezes returns an empty cleanup command if a freeze has expired. Cluster time lags in an idle cluster, so
// without a new log entry, views would keep showing the freeze.
func (k Keeper) expireFreezes(v *meta.View) ([]*metav1.Tidy, error) {
	all, err := v.Freezes()
	for _, f := range all {
		if v.WallTimeOf(f.GetUntil()) <= k.Now().UnixNano() {
			return []*metav1.Tidy{{}}, err
		}
	}
	return nil, err
}

func (k Keeper) propose(ctx context.Context, jobName string, c *metav1.Command) (*metav1.Result, error) {
	health.Progress(ctx)
	return job.Propose(ctx, k.Ledger, "system:"+jobName, c)
}
