package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// measureInterval is how often Measure checks whether a day has ended.
const measureInterval = time.Minute

// Measure records each project's storage usage at the end of every UTC day, until ctx is done.
func (k Keeper) Measure(ctx context.Context) error {
	health.Schedule(ctx, time.Time{}, time.Now().Add(pace.Next(measureInterval)))
	for pace.Wait(ctx, measureInterval) {
		err := k.measure(ctx, meta.DayOf(k.Now().UnixNano())-1)
		if err != nil {
			err = fmt.Errorf("record the storage usage of projects: %w", err)
		}
		health.Done(ctx, err, time.Now().Add(pace.Next(measureInterval)))
	}
	return nil
}

func (k Keeper) measure(ctx context.Context, day int64) error {
	var due bool
	err := k.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		due, err = v.Days().Due(day)
		return err
	})
	for throttle := pace.Rest(ctx); due && err == nil; {
		var result *metav1.Result
		measure := &metav1.MeasureDay{Number: day}
		result, err = k.propose(ctx, "usage", &metav1.Command{Kind: &metav1.Command_MeasureDay{MeasureDay: measure}})
		due, err = result.GetCount().GetMore(), cmp.Or(err, throttle())
	}
	return err
}
