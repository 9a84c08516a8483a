package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// discardInterval is the delay before Discard acts. It lets a rolling restart that adds the replica finish first.
const discardInterval = 10 * time.Minute

// Discard is the leader's job on a node without a replica. It deletes the state of a replica that was configured earlier, so
// that its queues do not grow. It uses only Ledger, Primary, PrimaryName, Owns and Log. It returns nil when ctx is canceled.
func (r *Replica) Discard(ctx context.Context) error {
	health.Schedule(ctx, time.Time{}, time.Now().Add(pace.Next(discardInterval)))
	for pace.Wait(ctx, discardInterval) {
		err := r.DiscardNow(ctx)
		health.Done(ctx, err, time.Now().Add(pace.Next(discardInterval)))
		if err != nil && ctx.Err() == nil {
			r.cfg.Log.WarnContext(ctx, "the leader has no replica configured, and keeps the queue of layers to copy", "error", err)
		}
	}
	return nil
}

// DiscardNow deletes the state of an earlier replica like Discard, but at once and on any node.
func (r *Replica) DiscardNow(ctx context.Context) error {
	for {
		health.Progress(ctx)
		var row *metav1.Replica
		var roles *metav1.StoreRoles
		remains := false
		err := r.view(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			row, _ = v.Replica() // StoreRoles returns the errors.
			copies, _, _ := v.ReplicaCopies(nil, 1)
			deletions, _, _ := v.ReplicaDeletions("", 1)
			remains = row != nil || len(copies)+len(deletions) > 0
			roles, err = v.StoreRoles()
			return err
		})
		if err != nil || !remains {
			return err
		}
		if row != nil {
			if err := r.checkSwapCopied(ctx, roles); err != nil {
				return err
			}
			r.cfg.Log.WarnContext(ctx, "this node has no replica configured: replication has stopped, and the replica is left as it is")
		}
		if err := propose(ctx, r.cfg.Ledger, setReplica("")); err != nil {
			return err
		}
	}
}

// checkSwapCopied returns an error unless the primary store has every queued layer. After a swap, the queue is the only record
// of the layers that are only in the old primary store (REPLICA-8).
func (r *Replica) checkSwapCopied(ctx context.Context, roles *metav1.StoreRoles) error {
	switch {
	case roles.GetPrimary() == "":
		return nil
	case roles.GetFinishing() && roles.GetReplica() == r.cfg.Primary.Location:
		return errors.New("this node has only the store from before the swap")
	}
	if err := r.cfg.Owns(ctx); err != nil {
		return err
	}
	var after *metav1.ReplicaCopy
	for more := true; more; {
		var page []queuedLayer
		err := r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
			page, more, err = readQueue(v, after)
			return err
		})
		if err != nil {
			return err
		}
		for _, l := range page {
			after = l.ReplicaCopy
			if l.size < 0 || l.released || l.GetStore() != r.cfg.PrimaryName {
				continue
			}
			if _, err := r.cfg.Primary.Blobs.Stat(ctx, l.GetKey()); err != nil {
				return fmt.Errorf("layer %s may be only in %s: put that store into the replica section: %w",
					meta.Digest(l.GetDigest()), roles.GetReplica(), err)
			}
		}
	}
	return nil
}
