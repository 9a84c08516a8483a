package gc

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// raise calls Mark.Raise with a timeout. It fails for a regional store that is unavailable or must keep the keys.
func (c *Collector) raise(ctx context.Context, sweptThrough uint64) error {
	if err := c.awaitRegion(ctx, sweptThrough); err != nil {
		return err
	}
	return c.callStore(ctx, "ownership marker", func(ctx context.Context) error { return c.cfg.Mark.Raise(ctx, sweptThrough) })
}

// deleteKeys deletes at most batchSize keys and returns the keys that are certainly deleted. The error says why the
// others may still exist.
func (c *Collector) deleteKeys(ctx context.Context, keys []string) (deleted []string, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	if err := c.deleteLimiter.WaitN(ctx, len(keys)); err != nil {
		return nil, fmt.Errorf("wait for the delete rate limit: %w", err)
	}
	err = c.callStore(ctx, "delete", func(ctx context.Context) error { return c.cfg.Store.Delete(ctx, keys...) })
	if err == nil {
		return keys, nil
	}
	if isStoreUnavailable(err) || ctx.Err() != nil {
		return nil, err
	}
	// The store deleted some keys and rejected others, such as locked objects. The joined error does not say which.
	for _, key := range keys {
		statErr := c.callStore(ctx, "stat", func(ctx context.Context) error {
			_, err := c.cfg.Store.Stat(ctx, key)
			return err
		})
		switch {
		case errors.Is(statErr, blobs.ErrNotFound):
			deleted = append(deleted, key)
		case isStoreUnavailable(statErr) || ctx.Err() != nil:
			return deleted, errors.Join(err, statErr)
		}
	}
	return deleted, err
}

// abortMultipart aborts one multipart upload, subject to the rate limit.
func (c *Collector) abortMultipart(ctx context.Context, key, id string) error {
	if err := c.deleteLimiter.Wait(ctx); err != nil {
		return fmt.Errorf("wait for the delete rate limit: %w", err)
	}
	return c.callStore(ctx, "abort", func(ctx context.Context) error { return c.cfg.Store.AbortMultipart(ctx, key, id) })
}

// isStoreUnavailable reports whether err means that the store should not be called again for now.
func isStoreUnavailable(err error) bool {
	return errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, errStoreTimeout)
}

// forEachPage reads a listing and calls fn for each page, only after the whole page has been listed, so that a view
// opened by fn is newer than the listing (GC-7). Each page must arrive within storeTimeout, not counting the time spent
// in fn. The slice is valid only until fn returns.
func forEachPage[T any](ctx context.Context, size int, list func(context.Context) iter.Seq2[T, error], fn func([]T) error) error {
	listing, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(storeTimeout, func() { cancel(errStoreTimeout) })
	defer timer.Stop()
	batch := make([]T, 0, size)
	for item, err := range list(listing) {
		if err != nil {
			if ctx.Err() == nil && errors.Is(context.Cause(listing), errStoreTimeout) {
				return fmt.Errorf("no page within %v: %w: %w", storeTimeout, errStoreTimeout, err)
			}
			return err
		}
		batch = append(batch, item)
		if len(batch) < size {
			continue
		}
		timer.Stop()
		if err := fn(batch); err != nil {
			return err
		}
		batch = batch[:0]
		timer.Reset(storeTimeout)
	}
	timer.Stop()
	if len(batch) == 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fn(batch)
}
