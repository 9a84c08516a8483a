package gc

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/health"
)

func TestOnlyAFailedCycleIsAProblem(t *testing.T) {
	for err, want := range map[error]int{nil: 0, ErrNotOwner: 0, errors.New("access denied"): 1} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t)
			cfg := w.config()
			cfg.Mark = &markRecorder{err: err}
			w.request()
			var jobs health.Registry
			var running sync.WaitGroup
			defer running.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			running.Go(func() { _ = jobs.Run(ctx, "gc", true, w.collector(cfg).Run) })
			time.Sleep(2 * time.Minute)
			if s := jobs.Status(ctx)[0]; len(s.Problems) != want || s.LastSuccess.IsZero() != (err != nil) {
				t.Errorf("with the error %v: got %+v", err, s)
			}
		})
	}
}
