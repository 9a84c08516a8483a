package gc

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Adopted gives access to imported stores: the storage of other registries that was imported in place. Package
// cluster/adopted implements it.
type Adopted interface {
	// Source returns the named store for reading.
	Source(name string) (blobs.Source, error)
	// Deletable returns the named store for deleting. The store must have been decommissioned.
	Deletable(ctx context.Context, name string) (blobs.Old, error)
	// MayBeLost returns nil if an object of size bytes that is missing from the store may be marked lost, and otherwise
	// the reason why it may not.
	MayBeLost(ctx context.Context, name, key string, size int64) error
}

// noImportedStores is the default Adopted. It has no stores.
type noImportedStores struct{}

func (noImportedStores) Source(name string) (blobs.Source, error) { return nil, unknownStore(name) }

func (noImportedStores) Deletable(_ context.Context, name string) (blobs.Old, error) {
	return nil, unknownStore(name)
}

func (noImportedStores) MayBeLost(_ context.Context, name, _ string, _ int64) error {
	return unknownStore(name)
}

func unknownStore(name string) error { return fmt.Errorf("this node has no store %q", name) }

// forImportedStore returns a copy of the collector that works on an imported store. Such a store has no epochs and no
// orphans: objects in it that the metadata does not record do not belong to this cluster.
func (c *Collector) forImportedStore(name string, store blobs.Old) *Collector {
	clone := *c
	clone.cfg.StoreName, clone.cfg.Store, clone.imported = name, blobs.ReadOnly(store), true
	return &clone
}

// undeletableStore is a store that rejects all deletes.
type undeletableStore struct{ blobs.Source }

func (undeletableStore) Delete(context.Context, ...string) error { return blobs.ErrUnsupported }

// source returns the store with the given name, as recorded in a blob's row.
func (c *Collector) source(name string) (blobs.Source, error) {
	if name == c.cfg.StoreName {
		return c.cfg.Store, nil
	}
	return c.cfg.Adopted.Source(name)
}

func (c *Collector) importedStores(ctx context.Context) (rows []meta.Adopted, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		rows, err = v.AdoptedStores()
		return err
	})
	return rows, err
}

// decommissionedStores returns the decommissioned imported stores that still contain unused blobs.
func (c *Collector) decommissionedStores(ctx context.Context) ([]meta.Adopted, error) {
	rows, err := c.importedStores(ctx)
	return slices.DeleteFunc(rows, func(s meta.Adopted) bool { return !s.IsGivenUp || s.IsGone || s.GetUnused().GetBlobs() == 0 }), err
}

// withoutSharedKeys removes the keys that another imported store also records, unless that store was declared lost, or is
// decommissioned and no blob uses the key in it. The two stores may be the same bucket under two names.
func (c *Collector) withoutSharedKeys(v *meta.View, rows []meta.CondemnedKey) ([]meta.CondemnedKey, error) {
	if !c.imported {
		return rows, nil
	}
	stores, err := v.AdoptedStores()
	rows = slices.DeleteFunc(rows, func(row meta.CondemnedKey) bool {
		return slices.ContainsFunc(stores, func(other meta.Adopted) bool {
			object, lookupErr := v.Object(other.Name, row.Key)
			if meta.KindOf(lookupErr) != metav1.Kind_KIND_UNKNOWN {
				err = cmp.Or(err, lookupErr)
			}
			return lookupErr == nil && !other.IsGone && (!other.IsGivenUp || object.GetLive() != nil)
		})
	})
	return rows, err
}

// sweepDecommissioned sweeps the decommissioned stores with the same checks as the cluster's own store: keys must be due
// (GC-6) and ownership must be proved (GC-9). It needs no cursor, because a repeated scan does not find the deleted keys
// again.
func (s *sweeper) sweepDecommissioned(ctx context.Context) error {
	rows, err := s.decommissionedStores(ctx)
	if err != nil {
		return err
	}
	original := s.Collector
	defer func() { s.Collector, s.failedInARow = original, 0 }()
	for _, row := range rows {
		store, err := original.cfg.Adopted.Deletable(ctx, row.Name)
		if check := original.cfg.CheckMigrated; err == nil && check != nil && row.GetSettled().GetBlobs() > 0 {
			err = check(ctx, row.Name)
		}
		if err != nil {
			s.recordTrouble("delete from an imported store", err)
			continue
		}
		s.Collector = original.forImportedStore(row.Name, store)
		s.stores = []*sweptStore{{collector: s.Collector, halted: s.notOwner}}
		for page := (condemnedPage{}); !page.done; {
			if page, err = s.findCondemned(ctx, page.next); err != nil {
				return err
			}
			if err := s.sweepPage(ctx, page.rows, page.foreign); err != nil {
				return err
			}
		}
	}
	return nil
}

// planDecommissioned reports what sweepDecommissioned would do.
func (p *planner) planDecommissioned(ctx context.Context) error {
	rows, err := p.decommissionedStores(ctx)
	for i := 0; i < len(rows) && err == nil; i++ {
		storePlanner := &planner{Collector: p.forImportedStore(rows[i].Name, nil), rhythm: p.rhythm, report: func(item Item) error {
			item.Reason = "in store " + rows[i].Name + ", which was decommissioned; " + item.Reason
			return p.report(item)
		}}
		err = storePlanner.planKeys(ctx)
	}
	return err
}

// checkImportedObjects compares the metadata with the listing of each imported store that still serves layers.
func (w *verifier) checkImportedObjects() error {
	rows, err := w.importedStores(w.ctx)
	if err != nil {
		return err
	}
	for _, row := range rows {
		if row.GetServed().GetBlobs() == 0 {
			continue
		}
		store, err := w.cfg.Adopted.Source(row.Name)
		if err == nil {
			storeVerifier := *w
			storeVerifier.Collector = w.forImportedStore(row.Name, undeletableStore{store})
			err = storeVerifier.checkStore(blobs.OldFolder + "blobs/")
		}
		if err != nil {
			return fmt.Errorf("store %s: %w", row.Name, err)
		}
	}
	return nil
}

// checkImportedCounters compares the counters of each imported store with the sums over its blobs.
func (w *verifier) checkImportedCounters(v *meta.View) error {
	stores, err := v.AdoptedStores()
	if err != nil {
		return err
	}
	for _, s := range stores {
		for _, sum := range []struct {
			label    string
			recorded *metav1.BlobSum
			list     func(string, meta.Digest, int) ([]meta.AdoptedBlob, bool, error)
		}{{"served", s.GetServed(), v.ServedFrom}, {"unverified", s.GetUnverified(), v.UnverifiedIn}, {"lost", s.GetFaulty(), v.FaultyIn}} {
			var n, bytes int64
			for after, more := meta.Digest(""), true; more && err == nil; {
				var page []meta.AdoptedBlob
				page, more, err = sum.list(s.Name, after, w.limits.page)
				for _, b := range page {
					after = b.Digest
					if b.GetStore() == s.Name {
						n, bytes = n+1, bytes+b.GetSize()
					}
				}
				err = cmp.Or(err, w.ctx.Err())
			}
			if err == nil && (n != sum.recorded.GetBlobs() || bytes != sum.recorded.GetBytes()) {
				err = w.reportDifference(Difference{
					Kind: Counter,
					Detail: fmt.Sprintf("the counters of store %s show %d %s layers of %d bytes, the actual values are %d and %d",
						s.Name, sum.recorded.GetBlobs(), sum.label, sum.recorded.GetBytes(), n, bytes),
				})
			}
		}
	}
	return err
}
