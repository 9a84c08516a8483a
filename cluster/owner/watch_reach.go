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

// writeTestTimeout is shorter than the time for which another node waits, so that it still gets the observation of the marker.
const writeTestTimeout = 2 * time.Second

// hangMargin is how long a check may continue after its timeout before it counts as blocked.
const hangMargin = 2 * time.Second

var errCutOff = errors.New("other nodes can use the layer store, but this node cannot: check its network, credentials and permissions")

// reachability tracks whether an outage of the store is limited to some nodes, including this one.
type reachability struct {
	// failed is true if the last check could not read the marker.
	failed, cutOff atomic.Bool
	// hangs is true while a check is blocked beyond its timeout.
	hangs atomic.Bool
	// contradicted is since when the checks have contradicted cutOff, or zero. Only Run accesses it.
	contradicted time.Time
}

// Reachable returns an error while other nodes can read or write the store and this node cannot. A failure of all nodes is no error.
func (w *Watch) Reachable() error {
	if w.reach.cutOff.Load() {
		return errCutOff
	}
	return nil
}

// writesFail reports whether the store is the right one, and has failed this node's last test of a write.
func (w *Watch) writesFail() bool {
	writeErr := w.store.Load().WriteErr
	return w.Problem() == "" && writeErr != nil && writeErr() != nil
}

// canWrite tests a write now, because an idle node notices late that the store rejects the writes of all nodes.
func (w *Watch) canWrite(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, writeTestTimeout)
	defer cancel()
	tryWrite := w.store.Load().TryWrite
	return tryWrite != nil && !w.writesFail() && tryWrite(ctx) == nil
}

// othersHaveMoreAccess reports whether another member can read or write the store, and this node cannot.
func (w *Watch) othersHaveMoreAccess(ctx context.Context, ours []string) bool {
	canRead := func(s Sight) bool { return slices.Contains(ours, s.owner) }
	if w.reach.failed.Load() || w.reach.hangs.Load() {
		return w.cluster.Others != nil && slices.ContainsFunc(w.cluster.Others(ctx, nil), canRead)
	}
	canWrite := func(s Sight) bool { return canRead(s) && s.writable }
	return w.cluster.Writers != nil && w.writesFail() && slices.ContainsFunc(w.cluster.Writers(ctx), canWrite)
}

// checkReach updates the result of Reachable after a check.
func (w *Watch) checkReach(ctx context.Context, ours []string) {
	r, cutOff := &w.reach, w.othersHaveMoreAccess(ctx, ours)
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

// runCheck calls check with a timeout, and waits for it. A system call on a hanging mount ignores the timeout, so the store counts
// as unreachable until check returns.
func (w *Watch) runCheck(ctx context.Context, ours []string, timeout time.Duration, check func(context.Context) error) error {
	checkCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer w.reach.hangs.Store(false)
	done := make(chan error, 1)
	go func() { done <- check(checkCtx) }()
	for wait := timeout + hangMargin; ; wait = 2 * retryInterval {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return <-done
		case <-time.After(wait):
		}
		if !w.reach.hangs.Swap(true) {
			w.log.Warn("the layer store is not responding: check its mount", "store", w.store.Load().Place)
		}
		w.checkReach(ctx, ours)
	}
}
