package mirror

import (
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pollInterval applies on a leader that has mirrors, and idleInterval on one without.
const pollInterval, idleInterval = time.Second, 5 * time.Second

// workerHandle refers to the goroutine that works on a queue.
type workerHandle struct {
	ruleRevision uint64
	stop         context.CancelFunc
	done         chan struct{}
}

// Lead is the leader job that runs a worker for each active mirror, until ctx is done. Calls must not overlap.
func (m *Mirrors) Lead(ctx context.Context) error {
	m.leading.Store(true)
	defer m.leading.Store(false)
	var workers sync.WaitGroup
	defer workers.Wait()
	handles := map[string]workerHandle{}
	for warned := false; ; {
		active, all, err := m.active(ctx)
		if err != nil && !warned && ctx.Err() == nil {
			m.cfg.Log.Warn("replication cannot read the cluster's state; retrying", "error", err)
		}
		warned = err != nil
		for name, handle := range handles {
			if meta.MirrorRuleRevision(active[name]) != handle.ruleRevision {
				handle.stop() // also interrupts a layer transfer or a hanging request
			}
			select {
			case <-handle.done:
				delete(handles, name)
			default:
			}
		}
		for name, row := range active {
			if _, busy := handles[name]; !busy { // at most one worker per mirror (MIRROR-3)
				workerCtx, stop := context.WithCancel(ctx)
				handle := workerHandle{meta.MirrorRuleRevision(row), stop, make(chan struct{})}
				handles[name] = handle
				workers.Go(func() {
					defer close(handle.done)
					newQueue(m, row).work(workerCtx)
				})
			}
		}
		pause := pollInterval
		if all == 0 {
			pause = idleInterval
		}
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// active returns the mirrors that may copy, by name, and the total number of mirrors.
func (m *Mirrors) active(ctx context.Context) (active map[string]*metav1.Mirror, all int, err error) {
	active = map[string]*metav1.Mirror{}
	err = m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err := v.Mirrors().All()
		for _, row := range rows {
			if all++; m.halted(v, row) == nil {
				active[row.GetName()] = row
			}
		}
		return err
	})
	return active, all, err
}
