package mirror

import (
	"cmp"
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pollInterval applies on a leader that has mirrors, and idleInterval on one without.
const pollInterval, idleInterval = time.Second, 5 * time.Second

// mirrorsPerPoll is the number of mirrors for which the leader waits one more pollInterval, so that polling takes a bounded
// share of its time.
const mirrorsPerPoll = 2000

// Lead is the leader job that runs the queues of the active mirrors, until ctx is done. Calls must not overlap.
func (m *Mirrors) Lead(ctx context.Context) error {
	m.leading.Store(true)
	defer m.leading.Store(false)
	p := &pool{m: m, workers: map[string]*worker{}}
	defer p.running.Wait()
	health.Watch(ctx, m.problems)
	for warned := false; ; {
		active, all, err := p.poll(ctx)
		if err != nil && !warned && ctx.Err() == nil {
			m.cfg.Log.Warn("replication cannot read the cluster's state; retrying", "error", err)
		}
		warned = err != nil
		p.update(ctx, active)
		pause := pollInterval * time.Duration(1+all/mirrorsPerPoll)
		if all == 0 {
			pause = idleInterval
		}
		health.Done(ctx, err, time.Now().Add(pause))
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// poll returns the mirrors that may copy, by name, and the total number of mirrors.
func (p *pool) poll(ctx context.Context) (active map[string]*metav1.Mirror, all int, err error) {
	active = map[string]*metav1.Mirror{}
	err = p.m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, err := v.Mirrors().All()
		for _, row := range rows {
			all++
			if p.m.halted(v, row) == nil {
				active[row.GetName()] = row
			}
		}
		return cmp.Or(err, p.wakeParked(v))
	})
	return active, all, err
}
