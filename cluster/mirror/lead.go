package mirror

import (
	"context"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lookEvery is the pace of a leader that has mirrors, idleEvery that of one without.
const lookEvery, idleEvery = time.Second, 5 * time.Second

// shift is a worker under way.
type shift struct {
	created uint64
	stop    context.CancelFunc
	ended   chan struct{}
}

// Lead copies until ctx ends. It is a duty: calls must not overlap.
func (m *Mirrors) Lead(ctx context.Context) error {
	m.leading.Store(true)
	defer m.leading.Store(false)
	var workers sync.WaitGroup
	defer workers.Wait()
	shifts := map[string]shift{}
	for warned := false; ; {
		active, all, err := m.active(ctx)
		if err != nil && !warned && ctx.Err() == nil {
			m.cfg.Log.Warn("replication cannot read the cluster's state; retrying", "error", err)
		}
		warned = err != nil
		for name, s := range shifts {
			if active[name].GetCreated().GetIndex() != s.created {
				s.stop() // also in the middle of a layer, or of a request that hangs
			}
			select {
			case <-s.ended:
				delete(shifts, name)
			default:
			}
		}
		for name, row := range active {
			if _, busy := shifts[name]; !busy { // MIRROR-3
				working, stop := context.WithCancel(ctx)
				s := shift{row.GetCreated().GetIndex(), stop, make(chan struct{})}
				shifts[name] = s
				workers.Go(func() {
					defer close(s.ended)
					(&worker{m: m, row: row, held: map[key]*attempt{}, told: time.Now()}).run(working)
				})
			}
		}
		pause := lookEvery
		if all == 0 {
			pause = idleEvery
		}
		if !pace.Wait(ctx, pause) {
			return nil
		}
	}
}

// active answers the mirrors that may copy, by name, and how many there are in all.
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
