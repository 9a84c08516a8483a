// Package lifecycle has three duties of a leader: Tidy ends windows, pins and freezes and keeps the trash within its quotas, Retain runs
// retention on its schedule, Measure notes once a day what projects store.
//
// It promises that a new leader goes on from what the ledger says, and that two at once do no harm: each effect is a command
// that Apply decides again (CLUSTER-3). It promises no instant: what is due is seen within a minute, and not at all without a leader.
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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lookEvery is how often Tidy and Retain ask this node's own state whether something is due.
const lookEvery = 5 * time.Second

// Keeper has the duties. All fields are required.
type Keeper struct {
	Ledger meta.Ledger
	Log    *slog.Logger
	// Now is the clock of the schedule.
	Now func() time.Time
}

// Tidy does the ledger's chores until ctx ends.
func (k Keeper) Tidy(ctx context.Context) error { return repeat(ctx, k.tidy) }

// Retain runs retention whenever it is due, until ctx ends.
func (k Keeper) Retain(ctx context.Context) error { return repeat(ctx, k.retain) }

func repeat(ctx context.Context, work func(context.Context) error) error {
	for pace.Wait(ctx, lookEvery) {
		if err := work(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// tidy returns when no chore is left.
func (k Keeper) tidy(ctx context.Context) error {
	for rest, first := pace.Rest(ctx), true; ; first = false {
		var chores []*metav1.Tidy
		err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			if chores, err = v.Chores(); first && len(chores) == 0 && err == nil {
				chores, err = k.thaw(v)
			}
			return err
		})
		if err != nil || len(chores) == 0 {
			return err
		}
		for _, c := range chores {
			_, err := k.propose(ctx, "trash", &metav1.Command{Kind: &metav1.Command_Tidy{Tidy: c}})
			if err := cmp.Or(err, rest()); err != nil {
				return fmt.Errorf("clean up the trash: %w", err)
			}
		}
	}
}

// thaw answers a chore if a freeze is over. The clock of an idle cluster's views lags, and they would go on showing it.
func (k Keeper) thaw(v *meta.View) ([]*metav1.Tidy, error) {
	all, err := v.Freezes()
	for _, f := range all {
		if v.WallTimeOf(f.GetUntil()) <= k.Now().UnixNano() {
			return []*metav1.Tidy{{}}, err
		}
	}
	return nil, err
}

func (k Keeper) propose(ctx context.Context, duty string, c *metav1.Command) (*metav1.Result, error) {
	return job.Propose(ctx, k.Ledger, "system:"+duty, c)
}
