package storage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rolesInterval is how often a node with a replica reads the roles of the stores from its own state. Other nodes never switch
// stores, and use rolesIntervalWithoutReplica so that they stay idle.
const rolesInterval, rolesIntervalWithoutReplica = 100 * time.Millisecond, 2 * time.Second

// Roles is the meaning of the metadata's StoreRoles for this node.
type Roles struct {
	// Replica is nil if none is configured.
	Primary, Replica *Store
	// requested and finishing are true during these steps of a swap.
	requested, finishing bool
	// problem is not empty if the configuration lacks the primary store.
	problem string
}

// rolesState is an assignment, and a channel that is closed when it is replaced.
type rolesState struct {
	Roles
	replaced chan struct{}
}

// Roles returns the current roles.
func (s *Set) Roles() Roles { return s.state.Load().Roles }

// Primary returns the current primary store. With regional stores, that is the store of this node's region.
func (s *Set) Primary() *Store { return s.Roles().Primary }

// Incomplete reports whether the primary store may lack layers that were pushed before a swap.
func (s *Set) Incomplete() bool { return s.incomplete.Load() }

// assign compares the roles in the metadata with the configured stores. The section storage names the primary store, unless
// the metadata names the location in the section replica.
func (s *Set) assign(row *metav1.StoreRoles) (a Roles) {
	first, second := s.First, s.Second
	a.Primary, a.Replica = first, second
	a.requested = row.GetRequested() != nil // Every leader must decide a request, if only to cancel it.
	switch {
	case second != nil && second.Location == row.GetPrimary():
		a.Primary, a.Replica = second, first
	case first.Location == row.GetReplica():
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
func (m *Member) checkHasOldStore(ctx context.Context) error {
	return m.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		row, err := v.StoreRoles()
		isOld := func(s *Store) bool { return s != nil && s.Location == row.GetReplica() }
		if err != nil || isOld(m.Stores.First) || isOld(m.Stores.Second) {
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
func (m *Member) checkNotElsewhere(ctx context.Context, key string, size int64) error {
	if err := m.checkHasOldStore(ctx); err != nil {
		return err
	}
	if m.Stores.HasReplica() {
		if err := m.currentReplica().CheckMounted(ctx); err != nil {
			return err
		}
	}
	return m.Identity.Elsewhere(ctx, key, size)
}

// CheckPrimaryStore is the advisory health check of the primary store.
func (m *Member) CheckPrimaryStore(ctx context.Context) error {
	err := m.Stores.Primary().CheckHealth(ctx)
	if m.Stores.Incomplete() {
		err = errors.Join(err, m.checkHasOldStore(ctx))
	}
	return err
}

// updateStoreRoles applies the roles in this node's state. Calls must not overlap.
func (m *Member) updateStoreRoles(ctx context.Context) {
	row, incomplete, err := readStoreRoles(ctx, m.node) // not m.ledger: polling must not consume injected faults
	if err != nil {
		return // Health checks report an unreadable state.
	}
	before, next := m.Stores.state.Load(), m.Stores.assign(row)
	m.Stores.incomplete.Store(incomplete)
	if next == before.Roles {
		return
	}
	swapped := next.Primary != before.Primary
	if swapped {
		next.Primary.setReplica(false)
		next.Replica.setReplica(true)
		if m.Identity != nil {
			m.Identity.SetStore(next.Primary.ownerStore())
		}
	}
	// Do not block between SetStore and this call: a check of the new store reads the roles.
	m.Stores.state.Store(&rolesState{next, make(chan struct{})})
	close(before.replaced)
	if swapped {
		m.log.Info("the stores have swapped roles", "primary", next.Primary.Location, "replica", next.Replica.Location)
	}
}

// WatchStoreRoles follows the roles until ctx is canceled.
func (m *Member) WatchStoreRoles(ctx context.Context) error {
	interval := rolesIntervalWithoutReplica
	if m.Stores.HasReplica() {
		interval = rolesInterval
	}
	health.Watch(ctx, func(ctx context.Context) error {
		if !m.Stores.Incomplete() {
			return nil
		}
		return m.checkHasOldStore(ctx)
	})
	for pace.Wait(ctx, interval) {
		m.updateStoreRoles(ctx)
		health.Done(ctx, nil, time.Now().Add(interval))
	}
	return nil
}

// Restarting returns a job that cancels run and calls it again whenever the assignment changes.
func (s *Set) Restarting(run func(context.Context, Roles) error) func(context.Context) error {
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
			err := run(runCtx, state.Roles)
			cancel()
			watcher.Wait()
			if ctx.Err() != nil || s.state.Load() == state {
				return err
			}
		}
	}
}
