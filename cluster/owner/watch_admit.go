package owner

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Ready is a readiness check. It does not block or contact the store; a different check covers an outage for all nodes.
func (w *Watch) Ready(context.Context) error {
	if err := cmp.Or(w.Right(), w.Reachable()); err != nil {
		return err
	}
	select {
	case <-w.firstDone:
		if !w.needsLeader.Load() || w.lastResult.Load() != nil {
			return w.Right()
		}
	default:
	}
	if ours, err := w.cluster.Ours(); err == nil && len(ours) == 0 {
		return nil
	}
	return errors.New("checking that the store holds the cluster's layers")
}

// Admit returns nil if layers may be read from the store. Its error is meant for clients and does not
// reveal the store's location.
func (w *Watch) Admit(ctx context.Context) error {
	if w.reach.hangs.Load() {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "this node's layer store is not responding")
	}
	known := w.resultFor(w.store.Load())
	if known == nil {
		if err := w.waitForStore(ctx); err != nil {
			return err
		}
		store := w.store.Load()
		known = w.resultFor(store)
		if known == nil {
			if err := store.Refused(); err != nil {
				return err
			}
			return errStoreUnchecked
		}
	}
	if known.problem == "" {
		return w.checkNotReplaced(known.directory)
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"this node's store does not hold the cluster's layers: %s Try another node, or run `pontoon status` on this node for details",
		w.store.Load().Hint)
}

// AdmitWrite is like Admit, for writes. A layer that is written to a copy of the store would be missing in the original.
func (w *Watch) AdmitWrite(ctx context.Context) error {
	if err := w.Admit(ctx); err != nil || w.Verified() == nil {
		return err
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
		"this node cannot list its store to check that it is not a copy: try another node, or run `pontoon status` for details")
}

// checkNotReplaced returns an error if the store or its directory differs from the checked one. It may be an empty mount point.
func (w *Watch) checkNotReplaced(checked directoryID) error {
	if w.store.Load().directory() == checked {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE, "the layer store was replaced, and is being checked")
}

// waitForFirstCheck waits until the first check has ended. If that check only lacked a leader, it also waits briefly for the next.
func (w *Watch) waitForFirstCheck(ctx context.Context) error {
	store := w.store.Load()
	select {
	case <-w.firstDone:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !w.needsLeader.Load() {
		return nil
	}
	return store.waitForResult(ctx, 2*retryInterval)
}

// waitForStore waits for the first result after a start, and then for the first result after a swap. Both waits are limited.
func (w *Watch) waitForStore(ctx context.Context) error {
	if w.lastResult.Load() == nil {
		if err := w.waitForFirstCheck(ctx); err != nil {
			return err
		}
	}
	known, store := w.lastResult.Load(), w.store.Load()
	if known == nil || known.directory.store == store {
		return nil
	}
	return store.waitForResult(ctx, time.Until(store.requestCheck()))
}

// waitForResult waits until a check of the store has a result, or until the timeout. It returns an error only if ctx is done.
func (s *watchedStore) waitForResult(ctx context.Context, timeout time.Duration) error {
	select {
	case <-s.firstResult:
	case <-time.After(timeout):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}
