package owner

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

// All checks must agree for this long before a node becomes unready, or ready again. The second time is shorter, so that
// a node returns before an outage that has moved to the other nodes makes them unready.
const cutOffAfter, reconnectAfter = 30 * time.Second, 15 * time.Second

var errCutOff = errors.New("other nodes reach the layer store, but this node does not: check its network and credentials")

// reachability tracks whether an outage of the store is limited to some nodes, including this one.
type reachability struct {
	// failed is true if the last check could not read the marker.
	failed, cutOff atomic.Bool
	// contradicted is since when the checks have contradicted cutOff, or zero. Only Run accesses it.
	contradicted time.Time
}

// Reachable returns an error while other nodes reach the store and this node does not. It returns nil if no node reaches it.
func (w *Watch) Reachable() error {
	if w.reach.cutOff.Load() {
		return errCutOff
	}
	return nil
}

// checkReach updates the result of Reachable after a check.
func (w *Watch) checkReach(ctx context.Context, ours []string) {
	r := &w.reach
	seesMarker := func(s Sight) bool { return slices.Contains(ours, s.owner) }
	cutOff := r.failed.Load() && w.cluster.Others != nil && slices.ContainsFunc(w.cluster.Others(ctx, nil), seesMarker)
	switch lasted := time.Since(r.contradicted); {
	case cutOff == r.cutOff.Load():
		r.contradicted = time.Time{}
	case r.contradicted.IsZero():
		r.contradicted = time.Now()
	case lasted >= cutOffAfter, !cutOff && lasted >= reconnectAfter:
		r.contradicted = time.Time{}
		r.cutOff.Store(cutOff)
		w.log.Warn("this node's access to the layer store has changed", "only_other_nodes_reach_it", cutOff)
	}
}
