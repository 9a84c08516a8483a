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

// Adopted are the stores of registries that were there before: cluster/adopted.
type Adopted interface {
	// Source answers one to read from.
	Source(name string) (blobs.Source, error)
	// Deletable answers one that was given up, to delete from.
	Deletable(ctx context.Context, name string) (blobs.Old, error)
	// MayBeLost answers why an object of size bytes that is missing there does not count as lost.
	MayBeLost(ctx context.Context, name, key string, size int64) error
}

// noneAdopted is a node that knows no such store.
type noneAdopted struct{}

func (noneAdopted) Source(name string) (blobs.Source, error) { return nil, unknownStore(name) }

func (noneAdopted) Deletable(_ context.Context, name string) (blobs.Old, error) {
	return nil, unknownStore(name)
}

func (noneAdopted) MayBeLost(_ context.Context, name, _ string, _ int64) error {
	return unknownStore(name)
}

func unknownStore(name string) error { return fmt.Errorf("this node has no store %q", name) }

// in answers the collector as it works on an adopted store. That has no epochs and no orphans: what the ledger does not know there is
// not ours.
func (c *Collector) in(name string, store blobs.Old) *Collector {
	there := *c
	there.cfg.StoreName, there.cfg.Store, there.adopted = name, blobs.ReadOnly(store), true
	return &there
}

// undeletable is a store from which nothing is to be deleted.
type undeletable struct{ blobs.Source }

func (undeletable) Delete(context.Context, ...string) error { return blobs.ErrUnsupported }

// source answers the store that a blob's row names.
func (c *Collector) source(name string) (blobs.Source, error) {
	if name == c.cfg.StoreName {
		return c.cfg.Store, nil
	}
	return c.cfg.Adopted.Source(name)
}

func (c *Collector) adoptedStores(ctx context.Context) (rows []meta.Adopted, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		rows, err = v.AdoptedStores()
		return err
	})
	return rows, err
}

// givenUp answers the adopted stores that have something to delete.
func (c *Collector) givenUp(ctx context.Context) ([]meta.Adopted, error) {
	rows, err := c.adoptedStores(ctx)
	return slices.DeleteFunc(rows, func(s meta.Adopted) bool { return !s.IsGivenUp || s.IsGone || s.GetUnused().GetBlobs() == 0 }), err
}

// unshared leaves out keys that another adopted store knows and has not given up, or has live. The two may be one bucket under two names.
func (c *Collector) unshared(v *meta.View, rows []meta.CondemnedKey) ([]meta.CondemnedKey, error) {
	if !c.adopted {
		return rows, nil
	}
	stores, err := v.AdoptedStores()
	rows = slices.DeleteFunc(rows, func(row meta.CondemnedKey) bool {
		return slices.ContainsFunc(stores, func(other meta.Adopted) bool {
			object, unknown := v.Object(other.Name, row.Key)
			if meta.KindOf(unknown) != metav1.Kind_KIND_UNKNOWN {
				err = cmp.Or(err, unknown)
			}
			return unknown == nil && !other.IsGone && (!other.IsGivenUp || object.GetLive() != nil)
		})
	})
	return rows, err
}

// givenUpStores sweeps the adopted stores that were given up, by the rules of the cluster's own (GC-6, GC-9). Its place is not recorded:
// what was deleted is not met again.
func (s *sweeping) givenUpStores(ctx context.Context) error {
	rows, err := s.givenUp(ctx)
	if err != nil {
		return err
	}
	own := s.Collector
	defer func() { s.Collector, s.refused = own, 0 }()
	for _, row := range rows {
		store, err := own.cfg.Adopted.Deletable(ctx, row.Name)
		if err != nil {
			s.fail("delete from an imported store", err)
			continue
		}
		s.Collector, s.halted, s.refused = own.in(row.Name, store), s.foreign, 0
		for page := (condemnedPage{}); !page.done; {
			if page, err = s.findCondemned(ctx, page.next); err != nil {
				return err
			}
			if err := s.step(ctx, page.rows, page.foreign); err != nil {
				return err
			}
		}
	}
	return nil
}

// givenUpStores plans what its namesake of sweeping does.
func (p *planning) givenUpStores(ctx context.Context) error {
	rows, err := p.givenUp(ctx)
	for i := 0; i < len(rows) && err == nil; i++ {
		there := &planning{Collector: p.in(rows[i].Name, nil), rhythm: p.rhythm, report: func(item Item) error {
			item.Reason = "in store " + rows[i].Name + ", which was decommissioned; " + item.Reason
			return p.report(item)
		}}
		err = there.keys(ctx)
	}
	return err
}

// adoptedLayers compares the ledger with the list of each adopted store that layers are served from.
func (w *verification) adoptedLayers() error {
	rows, err := w.adoptedStores(w.ctx)
	if err != nil {
		return err
	}
	for _, row := range rows {
		if row.GetServed().GetBlobs() == 0 {
			continue
		}
		store, err := w.cfg.Adopted.Source(row.Name)
		if err == nil {
			there := *w
			there.Collector = w.in(row.Name, undeletable{store})
			err = there.stored(blobs.OldFolder + "blobs/")
		}
		if err != nil {
			return fmt.Errorf("store %s: %w", row.Name, err)
		}
	}
	return nil
}

// adoptedSums checks that what an adopted store's row counts is what its blobs say.
func (w *verification) adoptedSums(v *meta.View) error {
	stores, err := v.AdoptedStores()
	if err != nil {
		return err
	}
	for _, s := range stores {
		for _, sum := range []struct {
			what string
			said *metav1.BlobSum
			list func(string, meta.Digest, int) ([]meta.AdoptedBlob, bool, error)
		}{{"served", s.GetServed(), v.ServedFrom}, {"unverified", s.GetUnverified(), v.UnverifiedIn}, {"lost", s.GetFaulty(), v.FaultyIn}} {
			var n, bytes int64
			for after, more := meta.Digest(""), true; more && err == nil; {
				var page []meta.AdoptedBlob
				page, more, err = sum.list(s.Name, after, w.sizes.page)
				for _, b := range page {
					if after = b.Digest; b.GetStore() == s.Name {
						n, bytes = n+1, bytes+b.GetSize()
					}
				}
				err = cmp.Or(err, w.ctx.Err())
			}
			if err == nil && (n != sum.said.GetBlobs() || bytes != sum.said.GetBytes()) {
				err = w.differ(Difference{Kind: Counter, Detail: fmt.Sprintf("the counters of store %s show %d %s layers of %d bytes, the actual values are %d and %d",
					s.Name, sum.said.GetBlobs(), sum.what, sum.said.GetBytes(), n, bytes)})
			}
		}
	}
	return err
}
