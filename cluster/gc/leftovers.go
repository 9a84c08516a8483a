package gc

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// LeftoverAdvice tells an operator how to delete leftovers.
const LeftoverAdvice = "run `pontoon gc run --delete-leftovers` if no other copy of this cluster needs them"

// isLeftover reports whether another copy of the cluster may need an orphan (GC-11).
func (c *Collector) isLeftover(v *meta.View, s listedEntry) (bool, error) {
	system, err := v.System()
	if err != nil || s.epoch != system.GetEpoch() { // Another epoch is listed only at an operator's request.
		return false, err
	}
	if _, err := v.Object(c.cfg.StoreName, s.key); err == nil { // a redundant multipart upload under a live key
		return false, nil
	}
	index, err := c.releasedAt(v, s.key, s.date)
	return index == 0, err
}

// releasedAt returns the log index of a command that allows deleting an orphan, or 0. An operator releases only the orphans that
// are old enough to be reported, because younger objects may still be committed.
func (c *Collector) releasedAt(v *meta.View, key string, written time.Time) (uint64, error) {
	return v.OrphanRelease(key, written.Add(c.cfg.OrphanAge).UnixNano(), c.cfg.Now().UnixNano())
}

// countLeftovers adds up the leftovers that the last cycle and the replica's job have found.
func (hc *holdCounter) countLeftovers(ctx context.Context) error {
	return hc.view(ctx, func(v *meta.View) error {
		s, err := stateFromView(v)
		if err != nil {
			return err
		}
		replica, err := v.Replica()
		count, objects := s.last.GetCount(), replica.GetLeftoverObjects()
		keys := count.GetLeftoverKeys() + objects.GetKeys() + replica.GetLeftoverMultiparts().GetKeys()
		if keys > 0 {
			hc.sums[HeldLeftover] = &Hold{By: HeldLeftover, Count: keys, Bytes: count.GetLeftoverBytes() + objects.GetBytes()}
		}
		return err
	})
}
