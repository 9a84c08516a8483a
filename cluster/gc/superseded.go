package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// DeleteSuperseded deletes the superseded pieces of uploads as they appear, until ctx is canceled. It is meant to run on
// the leader, next to Run, so that a long cycle does not delay it. Failures are retried with backoff.
func (c *Collector) DeleteSuperseded(ctx context.Context) {
	ctx = health.Part(ctx, "superseded pieces of uploads")
	failing := false
	for wait := c.cfg.Poll; pace.Wait(ctx, wait); {
		err := c.deleteSuperseded(ctx)
		if err == nil || errors.Is(err, ErrNotOwner) { // Another job reports the ownership.
			health.Suspend(ctx)
		} else {
			health.Done(ctx, err, time.Time{})
		}
		if err == nil || ctx.Err() != nil {
			wait, failing = c.cfg.Poll, false
			continue
		}
		if !failing {
			c.cfg.Log.Warn("superseded pieces of uploads could not be deleted; they use space until a retry succeeds", "error", err)
		}
		wait, failing = job.Backoff{Initial: c.cfg.Poll, Max: maxBackoff}.Next(wait), true
	}
}

// deleteSuperseded makes one pass over the superseded pieces. It stops at a batch of which nothing could be deleted.
func (c *Collector) deleteSuperseded(ctx context.Context) (failed error) {
	for after, more := "", true; more; {
		var keys []string
		// A superseded piece is never needed again, so the view need not be the latest.
		err := c.viewAs(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			keys, more, err = v.Superseded(c.cfg.StoreName, after, c.batchSize())
			return err
		})
		if err != nil || len(keys) == 0 {
			return errors.Join(failed, err)
		}
		after = keys[len(keys)-1]
		deleted, err := c.deletePieces(ctx, keys)
		if len(deleted) == 0 {
			return err
		}
		if err != nil {
			failed = err
		}
		for batch := range slices.Chunk(deleted, c.limits.keysPerForget) {
			forget := &metav1.ForgetKeys{Store: c.cfg.StoreName, Keys: batch}
			if _, err := c.propose(ctx, &metav1.Command{Kind: &metav1.Command_ForgetKeys{ForgetKeys: forget}}); err != nil {
				return fmt.Errorf("remove the records of %d keys from %s: %w", len(batch), batch[0], err)
			}
		}
	}
	return failed
}

// deletePieces deletes superseded pieces from every available store, and returns the largest set that one store has deleted.
// Pieces that remain in another region become orphans. Keeping their rows would repeat all deletes during its outage.
func (c *Collector) deletePieces(ctx context.Context, keys []string) (most []string, failed error) {
	for _, store := range c.perStore(ctx) {
		if store.region.Err != nil { // Another job reports it.
			continue
		}
		var deleted []string
		err := store.raise(ctx, 0) // GC-9
		if err == nil {
			deleted, err = store.deleteKeys(ctx, keys)
		}
		if len(deleted) > len(most) {
			most = deleted
		}
		failed = errors.Join(failed, err)
	}
	return most, failed
}
