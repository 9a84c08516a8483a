package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
)

// PrepareSwap is like CheckSwap, but also copies the deleted layers that backups need (REPLICA-8). The replica lacks those that
// were deleted before it was complete. After an interruption, the next call skips the finished layers.
func (r *Replica) PrepareSwap(ctx context.Context) error {
	if err := r.CheckSwap(ctx); err != nil {
		return err
	}
	err := listKept(ctx, r.cfg.Ledger, r.cfg.PrimaryName, nil, func(l ListedLayer) error {
		if err := r.copyKept(ctx, l); err != nil {
			return fmt.Errorf("copy %s, which older backups need: %w", l.Key, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.CheckSwap(ctx)
}

// copyKept copies a kept layer if only the primary store has it. It compares a longer object in the replica instead of replacing it.
func (r *Replica) copyKept(ctx context.Context, kept ListedLayer) error {
	l, from, to := kept.Layer, r.cfg.Primary, r.cfg.Replica
	size, err := storedSize(ctx, to.Blobs, l.Key)
	if err != nil || size == l.Size {
		return err
	}
	if lost, err := isTooShort(ctx, from.Blobs, l); lost || err != nil {
		return err
	}
	l.Digest, err = computeDigest(ctx, r.reader, from.Blobs, l)
	switch {
	case errors.Is(err, blobs.ErrCorrupt), errors.Is(err, blobs.ErrNotFound):
		return nil
	case blobs.IsUnreadable(err):
		return fmt.Errorf("%w; make it readable in the primary store, or %s", err, expiryAdvice(kept))
	case err != nil:
		return err
	}
	if size < l.Size {
		return r.reader.CopyKey(ctx, to.Keys, from.Blobs, l)
	}
	err = verifyKept(ctx, r.reader, to.Blobs, l) // The longer object may be the only intact copy.
	if errors.Is(err, blobs.ErrCorrupt) || blobs.IsUnreadable(err) {
		return fmt.Errorf("the replica's copy is too long, and is different or unreadable: %w; "+
			"run `pontoon backup verify NAME --deep -o json` for the older backups; if the output has .replica, and only .wrong "+
			"(the primary store) or only .replica.wrong lists the key, move that copy out of its store, but keep it; otherwise %s",
			err, expiryAdvice(kept))
	}
	return err
}
