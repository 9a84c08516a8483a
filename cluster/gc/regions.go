package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// catchUpTimeout is how long a sweep waits for the nodes of a region before it skips the region's store.
const catchUpTimeout = 5 * time.Second

// Region is the store of one region. A key may be in any of these stores.
type Region struct {
	Name string
	// Err says why the store cannot be used now. The fields below are valid only if it is nil.
	Err   error
	Store blobs.Store
	Mark  Mark
	// Applied returns a log index that the region's nodes have applied, or 0 if they do not respond.
	Applied func(context.Context) uint64
	// DropCopy records that the store has lost a layer, which is then copied again.
	DropCopy func(ctx context.Context, d meta.Digest, key string, size int64) error
}

// errCutOff is the reason why nothing is deleted from the store of a region that may still use an older state (GC-10).
var errCutOff = errors.New("its nodes are cut off or behind, and may still serve the layers")

// perStore returns a copy of the collector for each regional store, ordered by region, or only c for a cluster with one store.
func (c *Collector) perStore(ctx context.Context) (all []*Collector) {
	for _, region := range c.cfg.Regions(ctx) {
		clone := *c
		clone.region, clone.cfg.Store, clone.cfg.Mark = region, region.Store, region.Mark
		all = append(all, &clone)
	}
	if len(all) == 0 {
		return []*Collector{c}
	}
	slices.SortFunc(all, func(a, b *Collector) int { return strings.Compare(a.region.Name, b.region.Name) })
	return all
}

// inRegion prefixes a text with the collector's region, if it has one.
func (c *Collector) inRegion(text string) string {
	if c.region.Name == "" {
		return text
	}
	return "region " + c.region.Name + ": " + text
}

// expects reports whether the metadata records that the collector's store has the blob under key.
func (c *Collector) expects(v *meta.View, blob *metav1.Blob, key string) bool {
	if blob.GetKey() != key || blob.GetStore() != c.cfg.StoreName || blob.GetLost() {
		return false
	}
	return c.region.Name == "" || v.RegionStores().Has(blob, c.region.Name)
}

// awaitRegion returns nil once the nodes of the collector's region have applied the log up to index (GC-10).
func (c *Collector) awaitRegion(ctx context.Context, index uint64) error {
	if c.region.Name == "" || c.region.Err != nil || index == 0 {
		return c.region.Err
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for c.regionApplied < index {
		c.regionApplied = c.region.Applied(ctx)
		if c.regionApplied < index && !pace.Sleep(ctx, catchUpTimeout/20) {
			return errCutOff
		}
	}
	return nil
}

// checkRegion compares the metadata with the listing of a regional store. A store that fails is reported as a difference, so that
// the other stores are still checked.
func (w *verifier) checkRegion(c *Collector) error {
	regional := *w
	regional.Collector = c
	err := c.region.Err
	if err == nil {
		err = regional.checkStore("")
		if c.region.Name == "" || !isStoreUnavailable(err) {
			return err
		}
	}
	return regional.reportDifference(Difference{Kind: Unchecked, Detail: fmt.Sprintf("the store was not checked: %v", err)})
}

// dropCopy has a missing copy replaced from another region. The blob is lost only if that was its last copy.
func (w *verifier) dropCopy(live liveKey) error {
	if err := w.region.DropCopy(w.ctx, live.digest, live.key, live.size); err != nil {
		return fmt.Errorf("record that region %s lacks %s: %w", w.region.Name, live.digest, err)
	}
	return w.view(w.ctx, func(v *meta.View) error {
		blob, err := v.StoredBlob(live.digest)
		if blob.GetLost() {
			w.sum.MarkedLost++
		}
		return err
	})
}
