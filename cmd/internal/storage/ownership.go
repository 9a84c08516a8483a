package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Ownership decides from the ownership markers whether this cluster may change and delete stored objects. It implements gc.Mark.
type Ownership struct {
	ledger meta.Ledger
	stores *Set
	// mark is the marker of the primary store.
	mark *owner.HeldMark
	// storeIdentity and pause are nil outside a node. The store is then assumed to be the cluster's.
	storeIdentity *owner.Watch
	pause         *outdated.Guard
	// regions returns the regional stores, if any, the usable ones first. regionMarks has their markers by region.
	regions     func(context.Context) []gc.Region
	regionMarks map[string]regionMark
	log         *slog.Logger
}

// openOwnership creates the ownership markers, the identity check that needs them, and the write probes that need that check.
func (m *Member) openOwnership() {
	o := &Ownership{
		ledger: m.ledger, stores: m.Stores, pause: m.pause, regions: m.regionsForGC, regionMarks: map[string]regionMark{}, log: m.log,
	}
	o.mark = owner.NewHeldMark(m.Stores.primaryObjects(), o.ownership, m.log)
	o.storeIdentity = m.newStoreIdentity(o.mark)
	for name, s := range m.Stores.Regional {
		held := o.mark
		if name != m.cfg.Cluster.Region {
			held = owner.NewHeldMark(s.Objects, o.ownership, m.log.With("store_region", name))
		}
		o.regionMarks[name] = regionMark{o, held, s}
	}
	m.Owner, m.Identity = o, o.storeIdentity
	for _, s := range m.Stores.all {
		s.health.probe = func(ctx context.Context) error { return m.probeStore(ctx, s) }
		s.health.probeUpload = func(ctx context.Context) error { return m.probeUpload(ctx, s) }
	}
}

// Raise implements gc.Mark. It also fails if this node does not use the cluster's store, or the cluster is outdated.
// With regional stores, it uses the nearest usable one, so that no job depends on the store of the leader's region.
func (o *Ownership) Raise(ctx context.Context, sweptThrough uint64) error {
	if all := o.regions(ctx); len(all) > 0 && all[0].Err == nil {
		return all[0].Mark.Raise(ctx, sweptThrough)
	}
	if reason := o.wrongStoreReason(); reason != "" {
		return fmt.Errorf("%w: %w: %s", gc.ErrNotOwner, owner.ErrNotOwner, reason)
	}
	return o.raiseMark(ctx, "", o.stores.Primary(), o.mark, sweptThrough)
}

func (o *Ownership) raiseMark(ctx context.Context, name string, s *Store, mark *owner.HeldMark, sweptThrough uint64) error {
	kind := succession.Layers
	if sweptThrough == 0 {
		kind = succession.Leftovers
	}
	objection := o.pause.RequireDelete(ctx, name, kind)
	onlyChecks := sweptThrough == 0 && errors.Is(objection, gc.ErrPostponed) // CheckOwner needs the marker's result.
	if objection != nil && !onlyChecks {
		return objection
	}
	err := s.withReserve(ctx, func() error { return mark.Raise(ctx, sweptThrough) })
	if errors.Is(err, owner.ErrNotOwner) {
		return fmt.Errorf("%w: %w", gc.ErrNotOwner, err)
	}
	return cmp.Or(err, objection)
}

// checkMayDelete is like CheckOwner, but also fails while another copy of the cluster may need the objects.
func (o *Ownership) checkMayDelete(ctx context.Context) error { return o.Raise(ctx, 0) }

// unlessPostponed drops the error that concerns only deletions, so that repairs and copies continue.
func unlessPostponed(err error) error {
	if errors.Is(err, gc.ErrPostponed) {
		return nil
	}
	return err
}

// CheckOwner returns nil if the store's ownership marker currently belongs to this cluster.
func (o *Ownership) CheckOwner(ctx context.Context) error {
	return unlessPostponed(o.Raise(ctx, 0))
}

// checkOwnerWithAdvice is like CheckOwner, but its error says how to become the owner.
func (o *Ownership) checkOwnerWithAdvice(ctx context.Context) error {
	err := o.CheckOwner(ctx)
	if last := o.mark.Last(); errors.Is(err, owner.ErrNotOwner) && last != nil && last.Held != nil {
		return errors.New(last.Problem())
	}
	return err
}

// wrongStoreReason explains why this node's store is not the cluster's store. It returns "" if it is.
func (o *Ownership) wrongStoreReason() string {
	if o.storeIdentity == nil {
		return ""
	}
	return o.storeIdentity.Problem()
}

// ownership returns what the ownership marker must contain for this cluster to delete from the store (GC-9).
func (o *Ownership) ownership(ctx context.Context) (owner.Ownership, error) {
	system, err := o.system(ctx)
	return owner.OwnershipOf(system), err
}

func (o *Ownership) system(ctx context.Context) (system *metav1.System, err error) {
	err = o.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err = v.System()
		return err
	})
	return system, err
}

// checkCanMarkLost returns nil if a layer that is missing from the store can be considered lost (BLOB-7). That requires
// the store to belong to this cluster or to the cluster that it was restored from, because a restored cluster reads its
// layers there even before it takes ownership.
func (o *Ownership) checkCanMarkLost(ctx context.Context) error {
	system, err := o.system(ctx)
	if err != nil {
		return err
	}
	return o.mark.Holds(ctx, system.GetClusterId(), system.GetRestored().GetClusterId())
}

// requireClusterStore rejects an admin operation if this node does not use the cluster's store. It checks the store
// again, because the operator may just have mounted it.
func (o *Ownership) requireClusterStore(ctx context.Context, operation string) error {
	if o.storeIdentity == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if err := o.storeIdentity.Look(ctx); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"%s: cannot check that this node uses the cluster's store: %s", operation, err)
	}
	if reason := o.wrongStoreReason(); reason != "" {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s: %s", operation, reason)
	}
	return nil
}

// maxSweptIndex returns the highest log index up to which this cluster may already have deleted the objects that were
// marked for deletion. That is the index before the oldest restorable backup, because later objects are kept for the
// backup (GC-6). Without a backup, it is the current index.
func (o *Ownership) maxSweptIndex(ctx context.Context) (index uint64, err error) {
	err = o.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		oldest, hasBackup, err := v.OldestRestorable()
		index = v.Index()
		if hasBackup {
			index = min(index, max(oldest, 1)-1)
		}
		return err
	})
	return index, err
}

// regionMark is the ownership marker of a regional store. It implements gc.Mark.
type regionMark struct {
	owner *Ownership
	held  *owner.HeldMark
	store *Store
}

func (m regionMark) Raise(ctx context.Context, sweptThrough uint64) error {
	return m.owner.raiseMark(ctx, m.store.Location, m.store, m.held, sweptThrough)
}

// RegionCheck returns a function like CheckOwner for the store of a region.
func (o *Ownership) RegionCheck(region string) func(context.Context) error {
	return func(ctx context.Context) error { return unlessPostponed(o.regionMarks[region].Raise(ctx, 0)) }
}

// claimStore makes this cluster the owner of a regional store, unless it is already. The store must have no owner, or belong to
// the cluster from which this one was restored or recovered, and has taken over.
func (o *Ownership) claimStore(ctx context.Context, s *Store) error {
	var system *metav1.System
	var index uint64
	err := o.ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		index = v.Index()
		system, err = v.System()
		return err
	})
	if err != nil {
		return err
	}
	mark := owner.NewHeldMark(s.Objects, o.ownership, slog.New(slog.DiscardHandler)) // A missing marker is expected here.
	seen, err := mark.Look(ctx)
	if err != nil || seen.Held == nil {
		return err
	}
	if err := o.checkClaim(ctx, s, seen, system); err != nil {
		return err
	}
	adoption, err := mark.JudgeAdoption(ctx, seen.Ownership.Cluster, system.GetRestored())
	if err != nil {
		return err
	}
	// The store may lack the layers that were marked for deletion before index, so a restore must not rely on them (GC-9).
	if _, err = mark.Adopt(ctx, adoption, index); err != nil {
		return err
	}
	o.log.InfoContext(ctx, "took ownership of a region's store", "store", s.Location, "from", adoption.From)
	return nil
}

// checkClaim returns an error if another cluster may be using a store.
func (o *Ownership) checkClaim(ctx context.Context, s *Store, seen owner.MarkSeen, system *metav1.System) error {
	predecessor := seen.Ownership.Cluster
	isEarlier := predecessor != system.GetClusterId() || seen.Ownership.Incarnation < system.GetIncarnation()
	reject := func(reason string) error {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%s cannot be used: %s", s.Location, reason)
	}
	switch {
	case s.unsuitable != "":
		return reject(s.unsuitable)
	case seen.Missing:
		_, _, err := s.driverObjects.Get(ctx, replica.MarkerName)
		if err == nil {
			return reject("it is or was a replica: use an empty bucket or directory")
		}
		if errors.Is(err, blobs.ErrNotFound) {
			return nil
		}
		return err
	case !isEarlier || !meta.InLineage(system, predecessor):
		return reject(fmt.Sprintf("%v. Use an empty bucket or directory, or delete %s if its cluster is permanently gone",
			seen.Held, owner.MarkName))
	}
	err := o.CheckOwner(ctx)
	if errors.Is(err, owner.ErrNotOwner) { // This cluster may be a drill, next to the original.
		return reject("it belongs to the original cluster. If that is permanently gone, run `pontoon gc take-ownership --from " +
			predecessor + "` first")
	}
	return err
}

// lacksOnlyMarkers reports whether this node's regional store has no ownership marker, but is the right store.
func (m *Member) lacksOnlyMarkers(ctx context.Context) (bool, error) {
	if len(m.RegionalStores(ctx)) == 0 || m.Stores.Primary().CheckMounted(ctx) != nil {
		return false, nil
	}
	if seen, _ := m.Owner.mark.Look(ctx); !seen.Missing { // requireClusterStore reports an error.
		return false, nil
	}
	recognized, err := m.Regions.RecognizesHome(ctx)
	if err != nil {
		return false, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "take ownership: %s", err)
	}
	return recognized, nil
}

// takeOtherStores completes `gc take-ownership`, after this node's store belongs to the cluster.
func (m *Member) takeOtherStores(ctx context.Context) error {
	var errs []error
	if len(m.RegionalStores(ctx)) > 0 {
		errs = append(errs, m.Regions.MarkHome(ctx))
	}
	for _, s := range m.RegionalStores(ctx) {
		if s.Err != nil { // Garbage collection reports its owner when it returns.
			continue
		}
		if err := m.Owner.takeRegionalStore(ctx, m.Owner.regionMarks[s.Region].held); err != nil {
			errs = append(errs, fmt.Errorf("the store of region %s: %w", s.Region, err))
		}
	}
	m.pause.Recheck(ctx)
	return errors.Join(errs...)
}

// takeRegionalStore takes a store from another incarnation of this cluster.
func (o *Ownership) takeRegionalStore(ctx context.Context, mark *owner.HeldMark) error {
	self, err := o.ownership(ctx)
	if err != nil {
		return err
	}
	seen, err := mark.Look(ctx)
	if err != nil || seen.Ownership.Cluster != self.Cluster || seen.Ownership.Same(self) {
		return err
	}
	adoption, err := mark.JudgeAdoption(ctx, self.Cluster, nil)
	if err != nil {
		return err
	}
	sweptIndex, err := o.maxSweptIndex(ctx)
	if err != nil {
		return err
	}
	_, err = mark.Adopt(ctx, adoption, sweptIndex)
	return err
}
