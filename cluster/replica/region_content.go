package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// sampleInterval is how often a node looks for a few recorded layers in each store.
const sampleInterval = time.Minute

var errNoSource = errors.New("a missing layer cannot be copied again")

var errDiverged = errors.New("it lacks a layer that another node has just verified there, so one of the nodes uses a copy of the store: " +
	"give all nodes the same bucket or mount, and restart them")

// contentCheck recognizes an older copy of a region's store, which has the same markers (REGION-7). One goroutine uses it.
type contentCheck struct {
	*Regions
	region string
	// checked is the time of the last check. It is zero if there was none since the node started or the store returned.
	checked time.Time
	// dropped is the key of a layer that was missing, until the store has it.
	dropped string
}

func (c *contentCheck) step(ctx context.Context) error {
	stores := c.Stores(ctx)
	i := slices.IndexFunc(stores, func(s RegionStore) bool { return s.Region == c.region })
	if i < 0 || len(stores) == 1 || (stores[i].Err != nil && !errors.Is(stores[i].Err, errDiverged)) {
		c.checked = time.Time{}
		c.watched[c.region].diverged.Store(false)
		return nil
	}
	s := stores[i]
	if err := c.checkRepair(ctx, s); err != nil || c.watched[c.region].diverged.Load() {
		return err
	}
	if time.Since(c.checked) < sampleInterval {
		return nil
	}
	list, err := c.needsListing(ctx, s)
	if list {
		var dropped string
		dropped, err = c.dropMissingCopies(ctx, s, Listing{})
		c.dropped = cmp.Or(dropped, c.dropped)
	}
	if errors.Is(err, errNoSource) { // The other store reports its outage, and the scrub finds the layer later.
		err = nil
	}
	if err == nil {
		c.checked = time.Now()
	}
	return err
}

// checkRepair rejects the store while the dropped copy is recorded again, but is still missing for this node.
func (c *contentCheck) checkRepair(ctx context.Context, s RegionStore) error {
	if c.dropped == "" {
		return nil
	}
	recorded, missing, err := c.findCopy(ctx, meta.Read{Local: true}, s, c.dropped)
	if missing { // The local state may be from before the copy was dropped.
		recorded, missing, err = c.findCopy(ctx, meta.Read{}, s, c.dropped)
	}
	if err != nil {
		return err
	}
	copies := c.region == c.cfg.Home || c.leads.Load()
	isOnlyCopier := copies && slices.Equal(c.nodesOf(c.region), []string{c.cfg.Peers.Self()})
	c.watched[c.region].diverged.Store(missing && !isOnlyCopier)
	if recorded && !missing {
		c.dropped = ""
	}
	return nil
}

// needsListing reports whether the store may have been exchanged unnoticed, or lacks a layer of a sample that includes the newest.
func (c *contentCheck) needsListing(ctx context.Context, s RegionStore) (bool, error) {
	if c.checked.IsZero() && slices.Contains(c.nodesOf(c.region), c.cfg.Peers.Self()) {
		return true, nil
	}
	sample, err := owner.Layers(ctx, c.cfg.Ledger, c.cfg.StoreName)
	for _, l := range sample {
		if _, missing, err := c.findCopy(ctx, meta.Read{Local: true}, s, l.Key()); missing || err != nil {
			return missing, err
		}
	}
	return false, err
}

// findCopy reports whether a key has recorded copies in a store and in another, and if so, whether only the other has it.
func (r *Regions) findCopy(ctx context.Context, read meta.Read, s RegionStore, key string) (recorded, missing bool, err error) {
	l, err := r.locate(ctx, read, key)
	if err != nil || !l.isIn(s.Region) || len(l.holders) == 1 {
		return false, false, err
	}
	missing, err = isTooShort(ctx, s.Blobs, l.Layer)
	if missing {
		missing, err = l.isInOtherStore(ctx, s, nil)
		return true, missing, err
	}
	return true, false, storeError(s.Region, err)
}

// isInOtherStore reports whether another store really has a layer that is recorded in s. The error is that of the stores that may
// have it, but could not be checked. With a reader, it verifies the content.
func (l regionLayer) isInOtherStore(ctx context.Context, s RegionStore, reader *paced.Reader) (_ bool, unchecked error) {
	for _, other := range l.holders {
		if other.ID == s.ID || !l.isIn(s.Region) {
			continue
		}
		absent, err := true, other.Err
		if err == nil && reader == nil {
			absent, err = isAbsent(ctx, other.Blobs, l.Layer)
		} else if err == nil {
			var fault paced.Fault
			fault, err = reader.Check(ctx, other.Blobs, l.Layer)
			absent = fault != paced.Intact
		}
		if err == nil && !absent {
			return true, nil
		}
		if err != nil {
			unchecked = fmt.Errorf("%w: %s: %w", errNoSource, l.Digest, storeError(other.Region, err))
		}
	}
	return false, unchecked
}

// dropMissingCopies lists a store, and has the layers that it lacks copied again. It returns the key of one of them. It drops a
// record only if another store has the layer, because this node may be the one with the wrong store. listing says which layers
// are read.
func (r *Regions) dropMissingCopies(ctx context.Context, s RegionStore, listing Listing) (example string, err error) {
	var unchecked error
	listing.Store, listing.Region = s.Blobs, s.Region
	err = ListCopies(ctx, r.cfg.Ledger, r.cfg.StoreName, []*Listing{&listing}, func(page []ListedLayer) error {
		health.Progress(ctx)
		if listing.Err != nil {
			return storeError(s.Region, listing.Err)
		}
		missing, err := r.findReplaceable(ctx, s, page, &listing)
		unchecked = cmp.Or(unchecked, err)
		if len(missing) > 0 {
			if err := r.dropUnlessRepaired(ctx, s, r.watched[s.Region].limited, missing...); err != nil {
				return err
			}
			example = missing[0].Key
		}
		if listing.progress != nil && unchecked == nil && len(page) > 0 {
			listing.progress.advance(ctx, page[len(page)-1].Key)
		}
		return nil
	})
	return example, cmp.Or(err, unchecked)
}

// findReplaceable returns the layers of a page that a store lacks and another has, also if it fails for some.
func (r *Regions) findReplaceable(ctx context.Context, s RegionStore, page []ListedLayer, listing *Listing) ([]paced.Layer, error) {
	layers := make([]paced.Layer, len(page))
	var checks errgroup.Group
	checks.SetLimit(concurrentStats)
	for i, l := range page {
		if l.Found > 0 || !l.IsExpectedIn(s.Region) {
			continue
		}
		checks.Go(func() error {
			current, err := r.locate(ctx, meta.Read{Local: true}, l.Key)
			if err != nil {
				return err
			}
			found, err := current.isInOtherStore(ctx, s, listing.readerFor(l))
			if found {
				layers[i] = l.Layer
			}
			isMissingEverywhere := !found && err == nil && current.isIn(s.Region)
			if isMissingEverywhere && listing.recoverMissing != nil {
				return listing.recoverMissing(ctx, s, l.Layer)
			}
			return err
		})
	}
	err := checks.Wait()
	return slices.DeleteFunc(layers, func(l paced.Layer) bool { return l.Key == "" }), err
}
