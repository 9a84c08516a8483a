package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// maxDamagedKeys limits the layers that wait for a repair on one node. A further layer replaces another, so that the
	// layer that a client has just failed to read is never marked as lost.
	maxDamagedKeys = 1000
	// repairRetry is the delay before a failed repair is repeated.
	repairRetry = 30 * time.Second
)

// damagedLayer is a layer and the name of the store in which it is damaged.
type damagedLayer struct {
	paced.Layer
	store string
}

// damagedKeys is a set of layers by key. It is safe for concurrent use.
type damagedKeys struct {
	wake   chan struct{}
	mu     sync.RWMutex
	layers map[string]damagedLayer
}

func (d *damagedKeys) has(key string) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	_, found := d.layers[key]
	return found
}

func (d *damagedKeys) add(l damagedLayer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.layers == nil {
		d.layers = map[string]damagedLayer{}
	}
	if _, found := d.layers[l.Key]; found {
		return
	}
	for key := range d.layers {
		if len(d.layers) < maxDamagedKeys {
			break
		}
		delete(d.layers, key)
	}
	d.layers[l.Key] = l
	pace.Signal(d.wake)
}

func (d *damagedKeys) remove(key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.layers, key)
}

func (d *damagedKeys) all() []damagedLayer {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Values(d.layers))
}

// runRepairs repairs the layers that reads have found damaged, until ctx is canceled.
func (r *Replica) runRepairs(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.damaged.wake:
		case <-retry:
		}
		retry = nil
		var failure error
		for _, l := range r.damaged.all() {
			health.Progress(ctx)
			_, pending := r.liveLayer(ctx, l.store, l.Key)
			if pending && l.store == r.cfg.PrimaryName && r.cfg.Admit(ctx) == nil { // Another job reports a wrong store.
				err := r.repairIfDamaged(ctx, l.Layer)
				pending, failure = err != nil, cmp.Or(failure, err)
			}
			if pending {
				retry = time.After(repairRetry)
			} else {
				r.damaged.remove(l.Key)
			}
		}
		health.Done(ctx, failure, time.Time{})
	}
}

// repairIfDamaged checks a layer in the primary store and repairs it or marks it as lost.
func (r *Replica) repairIfDamaged(ctx context.Context, l paced.Layer) error {
	fault, err := r.reader.Check(ctx, r.cfg.Primary.Blobs, l)
	live := false
	if err == nil && fault != paced.Intact { // This node may be behind, and garbage collection may have deleted the layer.
		err = r.view(ctx, meta.Read{}, func(v *meta.View) (err error) {
			_, live, err = findLiveLayer(v, r.cfg.PrimaryName, l.Key)
			return err
		})
	}
	if err == nil && live {
		r.cfg.Log.WarnContext(ctx, "repairing a blob in the primary store",
			"digest", l.Digest, "key", l.Key, "missing", fault == paced.Missing)
		err = r.Repair(ctx, l)
	}
	if errors.Is(err, ErrNoCopy) { // The reader cannot confirm the damage itself, because it gets no unverified bytes.
		err = r.markLost(ctx, r.cfg.PrimaryName, r.cfg.Primary.Blobs, l)
	}
	if err != nil && ctx.Err() == nil {
		r.cfg.Log.WarnContext(ctx, "failed to repair a blob from the replica", "digest", l.Digest, "key", l.Key, "error", err)
	}
	return err
}

// ErrNoCopy means that a layer is missing or damaged in the replica.
var ErrNoCopy = errors.New("the replica has no intact copy")

// Repair writes a layer from the replica to its key in the primary store, and reads it back. It writes nothing unless the
// primary store has this cluster's ownership marker, because an emptied store cannot be told apart from a wrong one.
func (r *Replica) Repair(ctx context.Context, l paced.Layer) error {
	if err := r.cfg.Owns(ctx); err != nil {
		return health.Advise(fmt.Errorf("the primary store is not repaired: %w", err),
			"check that the primary store is reachable and belongs to this cluster; `pontoon gc status` shows its owner")
	}
	// A check after the read could pass on a volume that was mounted in the meantime.
	unmounted := r.CheckMounted(ctx)
	reader := r.resuming(r.cfg.Primary)
	err := reader.CopyKey(ctx, r.cfg.Primary.Keys, r.cfg.Replica.Blobs, l)
	if r.reader.SourceFault(ctx, err, r.cfg.Replica.Blobs, l) != paced.Intact {
		return cmp.Or(unmounted, ErrNoCopy)
	}
	if err == nil {
		err = reader.Verify(ctx, r.cfg.Primary.Blobs, l)
	}
	if err != nil {
		return fmt.Errorf("repair %s: %w", l.Key, err)
	}
	r.repairs.Add(1)
	r.cfg.Log.WarnContext(ctx, "repaired a missing or damaged blob from the replica", "digest", l.Digest, "key", l.Key)
	return nil
}
