package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	digest "github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// keptInterval is how often the kept layers are compared while no store changes.
	keptInterval = 24 * time.Hour
	// concurrentKept limits the kept layers that are copied at once.
	concurrentKept = 4
)

// keptLayers is the leader's progress with the deleted layers that are kept for backups (REGION-8). The state has neither their
// digests nor records of their copies, so they are found by listing the stores.
type keptLayers struct {
	// compared is the summary of the stores at the start of the last successful comparison, or nil.
	compared atomic.Pointer[string]
	// pending is true from when a copy is found missing until a comparison succeeds.
	pending atomic.Bool
	// due is the time of the next comparison. Only copyKeptLayers uses it.
	due time.Time
}

// summarize returns a text that changes when a store may have missed a kept layer, or may offer one.
func summarize(stores []RegionStore) string {
	states := map[uint64]string{}
	for _, s := range stores {
		states[s.ID] = fmt.Sprint(s.State, s.Err == nil, s.WriteErr == nil)
	}
	return fmt.Sprint(states)
}

func (k *keptLayers) covers(stores []RegionStore) bool {
	compared := k.compared.Load()
	return compared != nil && *compared == summarize(stores)
}

// KeptLayersPending reports whether Lead has found that a store lacks a deleted layer that backups need.
func (r *Regions) KeptLayersPending() bool { return r.kept.pending.Load() }

// listKept calls visit concurrently for each kept layer, with the number of the stores that have it. It continues after an error
// of visit.
func listKept(ctx context.Context, ledger meta.Ledger, storeName string, stores []*Listing, visit func(ListedLayer) error) error {
	read := func(after string) (page []ListedLayer, next string, err error) {
		err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
			rows, last, done, err := v.Condemned(storeName, after, pageSize)
			if !done {
				next = last
			}
			for _, row := range rows {
				if row.Stay.Backup != "" {
					page = append(page, ListedLayer{Layer: paced.Layer{Key: row.Key, Size: row.GetSize()}, keptFor: row.Stay.Backup})
				}
			}
			return err
		})
		return page, next, err
	}
	var visits errgroup.Group
	visits.SetLimit(concurrentKept)
	err := listPages(ctx, ledger, read, stores, func(page []ListedLayer) error {
		health.Progress(ctx)
		for _, l := range page {
			visits.Go(func() error { return visit(l) })
		}
		return nil
	})
	return cmp.Or(err, visits.Wait())
}

// KeptOnlyIn returns the sizes of the kept layers that only a region's store has. unknown counts those that no other store has,
// while that store cannot be read.
func (r *Regions) KeptOnlyIn(ctx context.Context, region string) (sizes []int64, unknown int64, err error) {
	var others []*Listing
	own := RegionStore{Err: errNotConfigured}
	for _, s := range r.Stores(ctx) {
		if s.Region == region {
			own = s
		} else {
			others = append(others, &Listing{Store: s.Blobs, Err: s.Err})
		}
	}
	var mu sync.Mutex
	err = listKept(ctx, r.cfg.Ledger, r.cfg.StoreName, others, func(l ListedLayer) error {
		if l.Found > 0 {
			return nil
		}
		absent, err := false, own.Err
		if err == nil {
			absent, err = isTooShort(ctx, own.Blobs, l.Layer)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			unknown++
		} else if !absent {
			sizes = append(sizes, l.Size)
		}
		return nil
	})
	return sizes, unknown, err
}

// copyKeptLayers copies the kept layers to the usable stores that lack them, if a comparison is due.
func (r *Regions) copyKeptLayers(ctx context.Context) error {
	stores := r.Stores(ctx)
	if r.kept.covers(stores) && time.Now().Before(r.kept.due) {
		return nil
	}
	r.kept.compared.Store(nil)
	summary := summarize(stores)
	stores = slices.DeleteFunc(stores, func(s RegionStore) bool { return s.Err != nil })
	var targets []*Listing
	for _, s := range stores {
		if s.Writable() {
			targets = append(targets, &Listing{Store: s.Blobs})
		}
	}
	if len(stores) > 1 {
		err := listKept(ctx, r.cfg.Ledger, r.cfg.StoreName, targets, func(l ListedLayer) error {
			if l.Found == len(targets) {
				return nil
			}
			if summarize(r.Stores(ctx)) != summary { // Start again, instead of waiting for a failed store.
				return errBackOff
			}
			return r.spreadKept(ctx, stores, l)
		})
		if err != nil {
			return err
		}
	}
	r.kept.compared.Store(&summary)
	r.kept.pending.Store(false)
	r.kept.due = time.Now().Add(keptInterval)
	return nil
}

// spreadKept copies a kept layer to the stores that lack it. A layer that was lost before its deletion has no source.
func (r *Regions) spreadKept(ctx context.Context, stores []RegionStore, kept ListedLayer) (failures error) {
	l := kept.Layer
	var sources, longer, targets []RegionStore
	for _, s := range stores {
		switch size, err := storedSize(ctx, s.Blobs, l.Key); {
		case err != nil:
			return storeError(s.Region, err)
		case size == l.Size:
			sources = append(sources, s)
		case size > l.Size:
			longer = append(longer, s)
		case s.Writable():
			targets = append(targets, s)
		}
	}
	for _, to := range targets {
		var err error
		for _, from := range sources {
			r.kept.pending.Store(true)
			if err = r.copyKept(ctx, to, from, l); err == nil {
				break
			}
		}
		failures = cmp.Or(failures, err)
	}
	for _, s := range longer {
		failures = cmp.Or(failures, r.checkLongerKept(ctx, s, sources, kept))
	}
	return failures
}

// checkLongerKept returns an error unless an object that is too long starts with a source's copy. Without a digest, it may be either
// wrong or the only intact copy, so it is neither copied nor replaced.
func (r *Regions) checkLongerKept(ctx context.Context, longer RegionStore, sources []RegionStore, kept ListedLayer) error {
	reader, l := r.watched[longer.Region].limited, kept.Layer
	err := errors.New("no usable store has a copy of the right size")
	for _, source := range sources {
		l.Digest, err = computeDigest(ctx, reader, source.Blobs, l)
		if err == nil {
			err = verifyKept(ctx, reader, longer.Blobs, l)
		}
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("region %s has a copy of %s, which older backups need, that is too long and is not confirmed by another region: %w; "+
		"if you know that bytes were only appended, truncate it to %d bytes; or run `pontoon backup verify NAME --deep` for those "+
		"backups with REGISTRY_CLUSTER_REGION set to each region, and delete only a listed bad copy; otherwise %s",
		longer.Region, l.Key, err, l.Size, expiryAdvice(kept))
}

// copyKept reads a layer twice. The first read computes the digest with which the second detects damage in transit.
func (r *Regions) copyKept(ctx context.Context, to, from RegionStore, l paced.Layer) (err error) {
	reader := r.watched[to.Region].limited
	l.Digest, err = computeDigest(ctx, reader, from.Blobs, l)
	if err == nil {
		err = reader.CopyKey(ctx, to.Keys, from.Blobs, l)
	}
	if err != nil {
		return fmt.Errorf("copy %s from region %s to %s: %w", l.Key, from.Region, to.Region, err)
	}
	return nil
}

func computeDigest(ctx context.Context, reader *paced.Reader, from blobs.Source, l paced.Layer) (string, error) {
	health.Progress(ctx)
	l.Digest = digest.FromBytes(nil).String()
	err := verifyKept(ctx, reader, from, l)
	if mismatch := new(paced.MismatchError); errors.As(err, &mismatch) {
		return mismatch.Computed, nil
	}
	return l.Digest, err
}

// verifyKept reads a layer again after a wrong checksum, because the damage may have happened in transit.
func verifyKept(ctx context.Context, reader *paced.Reader, from blobs.Source, l paced.Layer) error {
	err := reader.Verify(ctx, from, l)
	if _, differs := errors.AsType[*paced.MismatchError](err); differs || !errors.Is(err, blobs.ErrCorrupt) {
		return err
	}
	return reader.Verify(ctx, from, l)
}
