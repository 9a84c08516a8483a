package census

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	overviewInterval = 30 * time.Second
	// overviewBatch is the number of manifests that one view reads.
	overviewBatch = 500
)

// PrepareOverview keeps this node's summaries for the security overview up to date until ctx is done, so that a request has
// little to read. It uses about a quarter of a core while there is work.
func PrepareOverview(ctx context.Context, ledger meta.Ledger) error {
	health.Schedule(ctx, time.Time{}, time.Now().Add(overviewInterval))
	for pace.Wait(ctx, overviewInterval) {
		err := prepareOverviewOnce(ctx, ledger)
		health.Done(ctx, err, time.Now().Add(overviewInterval))
	}
	return nil
}

func prepareOverviewOnce(ctx context.Context, ledger meta.Ledger) error {
	throttle := pace.Rhythm{Times: 3, Most: time.Second, Begun: time.Now()}
	for next := ""; ; {
		health.Progress(ctx)
		err := ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			next, err = v.PrepareOverview(next, overviewBatch)
			return err
		})
		if err != nil || next == "" {
			return err
		}
		if err := throttle.Rest(ctx); err != nil {
			return err
		}
	}
}
