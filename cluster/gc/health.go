package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// reportHealth reports the result of one poll. Only a cycle without trouble counts as a success.
func (c *Collector) reportHealth(ctx context.Context, err error) {
	var s gcState
	if err == nil {
		s, err = c.readStateWith(ctx, meta.Read{Local: true})
	}
	if err != nil {
		health.Done(ctx, err, time.Now().Add(maxBackoff))
		return
	}
	var succeeded, next time.Time
	if s.last.GetOutcome() == metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
		succeeded = time.Unix(0, s.last.GetEnded().GetWallTime())
	}
	if now := c.cfg.Now(); c.schedule != nil && s.last != nil {
		next = time.Now().Add(c.schedule.Next(s.lastEnd(now)).Sub(now)).Round(time.Second)
	}
	health.Suspend(ctx)
	health.Schedule(ctx, succeeded, next)
}

// lastTrouble returns the error that left work of the last cycle undone. Another job reports a store of another cluster.
func (c *Collector) lastTrouble(ctx context.Context) error {
	s, err := c.readStateWith(ctx, meta.Read{Local: true})
	failed := s.last.GetCount().GetFailed() > 0 || s.last.GetBegun().GetIndex() == c.failedCycle.Load()
	if s.last.GetTrouble() == "" || !failed {
		return err
	}
	return fmt.Errorf("garbage collection did not finish its work: %s", s.last.GetTrouble())
}
