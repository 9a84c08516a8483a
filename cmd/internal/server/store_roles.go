package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rolesInterval is how often a node with a replica reads the roles of the stores from its own state. Other nodes never switch
// stores, and use rolesIntervalWithoutReplica so that they stay idle.
const rolesInterval, rolesIntervalWithoutReplica = 100 * time.Millisecond, 2 * time.Second

// storeRoles tracks which of the configured stores is the primary store.
type storeRoles struct {
	// stores are the stores of the sections storage and replica. The second is nil without a replica.
	stores [2]*store
	state  atomic.Pointer[rolesState]
	// incomplete is true while the primary store may lack layers that were pushed before a swap.
	incomplete atomic.Bool
}

// roleAssignment is the meaning of the metadata's StoreRoles for this node.
type roleAssignment struct {
	// primary is the index of the primary store in storeRoles.stores.
	primary int
	// requested and finishing are true during these steps of a swap.
	requested, finishing bool
	// problem is not empty if the configuration lacks the primary store.
	problem string
}

// rolesState is an assignment, and a channel that is closed when it is replaced.
type rolesState struct {
	roleAssignment
	replaced chan struct{}
}

// openStoreRoles opens the replica's store, if one is configured, and makes r.store follow the roles. A replica that does not
// respond does not prevent the start.
func (r *registry) openStoreRoles(ctx context.Context) error {
	first := r.store
	r.roles = &storeRoles{stores: [2]*store{first}}
	r.roles.state.Store(&rolesState{replaced: make(chan struct{})})
	if !r.cfg.Replica.Configured() {
		return nil
	}
	second, err := openDriver(ctx, r.cfg.Replica.Storage, "replica", storageMetrics{r.metrics, "replica"}, true, r.log)
	if err != nil {
		return err
	}
	r.roles.stores[1] = second
	s := *first
	s.roles = r.roles
	s.blobs = switchingStore{byRole[blobs.Store]{r.roles, [2]blobs.Store{first.blobs, second.blobs}}}
	s.objects = switchingObjects{byRole[blobs.Objects]{r.roles, [2]blobs.Objects{first.objects, second.objects}}}
	s.check = func(ctx context.Context) error { return s.current().check(ctx) }
	s.explain = func(err error) string { return s.current().explain(err) }
	s.inspect = func(ctx context.Context, uploads time.Duration) ([]s3.Finding, error) {
		return s.current().inspect(ctx, uploads)
	}
	r.store = &s
	return nil
}

// current returns the primary store.
func (s *store) current() *store {
	if s.roles == nil {
		return s
	}
	return s.roles.stores[s.roles.state.Load().primary]
}

// assign compares the roles in the metadata with the configured stores. The section storage names the primary store, unless
// the metadata names the location in the section replica.
func (s *storeRoles) assign(row *metav1.StoreRoles) (a roleAssignment) {
	first, second := s.stores[0], s.stores[1]
	a.requested = row.GetRequested() != nil // Every leader must decide a request, if only to cancel it.
	switch {
	case second != nil && second.location == row.GetPrimary():
		a.primary = 1
	case first.location == row.GetReplica():
		a.problem = fmt.Sprintf("the cluster has moved its layers from %s to %s, which this node's configuration lacks: "+
			"put that store into the storage section, and restart the node", row.GetReplica(), row.GetPrimary())
		return a
	}
	a.finishing = second != nil && row.GetFinishing()
	return a
}

// readStoreRoles returns the roles in this node's state. incomplete is true while the primary store may lack layers that were
// pushed before a swap.
func readStoreRoles(ctx context.Context, ledger meta.Ledger) (row *metav1.StoreRoles, incomplete bool, err error) {
	err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if row, err = v.StoreRoles(); err != nil || row == nil {
			return err
		}
		incomplete, err = hasCopiesOfSwap(v, row)
		incomplete = incomplete || row.GetFinishing()
		return err
	})
	return row, incomplete, err
}

// hasCopiesOfSwap reports whether layers that were pushed before the last swap are still queued.
func hasCopiesOfSwap(v *meta.View, row *metav1.StoreRoles) (bool, error) {
	queued, _, err := v.ReplicaCopies(&metav1.ReplicaCopy{Index: 1}, 1)
	return len(queued) > 0 && queued[0].GetIndex() <= row.GetIndex(), err
}

// checkHasOldStore returns an error if layers may be only in the primary store from before a swap, and this node lacks that store.
func (r *registry) checkHasOldStore(ctx context.Context) error {
	return r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		row, err := v.StoreRoles()
		if err != nil || slices.ContainsFunc(r.roles.stores[:], func(s *store) bool { return s != nil && s.location == row.GetReplica() }) {
			return err
		}
		if queued, err := hasCopiesOfSwap(v, row); err != nil || !queued {
			return err
		}
		return fmt.Errorf("the last layers from before the swap may be only in %s: put that store into the replica section. "+
			"If it is lost, run `pontoon gc verify --mark-lost`", row.GetReplica())
	})
}

// checkNotElsewhere returns an error if an object that this node's primary store lacks may be in another store (BLOB-7).
func (r *registry) checkNotElsewhere(ctx context.Context, key string, size int64) error {
	if err := r.checkHasOldStore(ctx); err != nil {
		return err
	}
	if r.hasReplica() {
		if err := r.currentReplica().CheckMounted(ctx); err != nil {
			return err
		}
	}
	return r.storeIdentity.Elsewhere(ctx, key, size)
}

// checkPrimaryStore is the advisory health check of the primary store.
func (r *registry) checkPrimaryStore(ctx context.Context) error {
	err := r.store.checkHealth(ctx)
	if r.roles.incomplete.Load() {
		err = errors.Join(err, r.checkHasOldStore(ctx))
	}
	return err
}

// updateStoreRoles applies the roles in this node's state. Calls must not overlap.
func (r *registry) updateStoreRoles(ctx context.Context) {
	row, incomplete, err := readStoreRoles(ctx, r.node) // not r.ledger: polling must not consume injected faults
	if err != nil {
		return // Health checks report an unreadable state.
	}
	before, next := r.roles.state.Load(), r.roles.assign(row)
	r.roles.incomplete.Store(incomplete)
	if next == before.roleAssignment {
		return
	}
	if next.primary != before.primary {
		for i, s := range r.roles.stores {
			s.bucket.SetReplica(i != next.primary)
			s.health.isReplica.Store(i != next.primary)
		}
		primary := r.roles.stores[next.primary]
		if r.storeIdentity != nil {
			r.storeIdentity.SetStore(primary.ownerStore())
		}
		r.log.Info("the stores have swapped roles", "primary", primary.location, "replica", r.roles.stores[1-next.primary].location)
	}
	r.roles.state.Store(&rolesState{next, make(chan struct{})})
	close(before.replaced)
}

// watchStoreRoles follows the roles until ctx is canceled.
func (r *registry) watchStoreRoles(ctx context.Context) error {
	interval := rolesIntervalWithoutReplica
	if r.hasReplica() {
		interval = rolesInterval
	}
	health.Watch(ctx, func(ctx context.Context) error {
		if !r.roles.incomplete.Load() {
			return nil
		}
		return r.checkHasOldStore(ctx)
	})
	for pace.Wait(ctx, interval) {
		r.updateStoreRoles(ctx)
		health.Done(ctx, nil, time.Now().Add(interval))
	}
	return nil
}

// restarting returns a job that cancels run and calls it again whenever the assignment changes.
func (s *storeRoles) restarting(run func(context.Context, roleAssignment) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for {
			state := s.state.Load()
			runCtx, cancel := context.WithCancel(ctx)
			var watcher sync.WaitGroup
			watcher.Go(func() {
				select {
				case <-state.replaced:
					cancel()
				case <-runCtx.Done():
				}
			})
			err := run(runCtx, state.roleAssignment)
			cancel()
			watcher.Wait()
			if ctx.Err() != nil || s.state.Load() == state {
				return err
			}
		}
	}
}

// PlanSwap implements admin.Storage.
func (r *registry) PlanSwap(ctx context.Context, primary string) (*metav1.SwapStores, error) {
	reject := func(reason string) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "cannot swap the stores: %s", reason)
	}
	if !r.hasReplica() {
		return nil, reject("this node has no replica section in its configuration")
	}
	i := r.roles.state.Load().primary
	from, to := r.roles.stores[i], r.roles.stores[1-i]
	switch {
	case to.location != primary:
		return nil, reject("the requested primary store is not this node's replica: see `pontoon storage status`")
	case to.unsuitable != "":
		return nil, reject(to.unsuitable)
	}
	err := r.replicas[i].CheckSwap(ctx)
	if err == nil {
		err = owner.NewHeldMark(to.objects, r.gc.ownership, r.log).Prove(ctx)
	}
	if err != nil {
		return nil, reject(err.Error())
	}
	return &metav1.SwapStores{Step: metav1.SwapStep_SWAP_STEP_REQUEST, Primary: to.location, Replica: from.location}, nil
}
