package lifecycle

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestUsageIsRecordedDailyInBatches(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		t := w.t
		ctx, stop := context.WithCancel(t.Context())
		var measuring sync.WaitGroup
		defer measuring.Wait()
		defer stop()
		measuring.Go(func() { w.must(k.Measure(ctx)) })
		writes := func(within time.Duration) uint64 {
			before, _ := w.state.Applied()
			time.Sleep(within)
			synctest.Wait()
			after, _ := w.state.Applied()
			return after - before
		}
		w.push("p/a", "v", 1)
		if first, next := writes(day-time.Hour), writes(3*day); first != 0 || next != 3 {
			t.Errorf("got %d writes on the first day and %d on the next three", first, next)
		}

		for i := range 201 {
			repository := fmt.Sprintf("p%d/a", i)
			w.push(repository, "v", 1)
			w.do(`add_pulls {pulls {repository: %q digest: "%s" count: 1}}`, repository, image)
		}
		steps := writes(time.Hour + measureInterval + measureInterval/2)
		w.must(w.View(ctx, meta.Read{}, func(v *meta.View) error {
			yesterday, err := v.Days().Of(meta.AllProjects, meta.DayOf(time.Now().UnixNano())-1)
			if steps != 2 || !yesterday.GetMeasured() {
				t.Errorf("after %d steps: %v", steps, yesterday)
			}
			return err
		}))
	})
}
