package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listingMaxAge is how long a removal relies on a listing of the remaining stores.
const listingMaxAge = time.Hour

// removalCheck enforces REGION-4. One goroutine uses it, and waits for the concurrent checks that read it.
type removalCheck struct {
	*Regions
	// listed is the time of the last listing, and removal the log index of the newest removal that it covers.
	listed  time.Time
	removal uint64
	// damageFound holds the times from lastDamage at the start of that listing, for each region that it covers.
	damageFound map[string]time.Time
	// verified is the log index of the newest removal for which the only remaining store was read.
	verified uint64
	// reads holds the progress of verifyLastStore, by name.
	reads map[string]*readProgress
	// comparisons holds the progress of checkKept, by the log index of the removal.
	comparisons map[uint64]*keptProgress
	// withoutCopies has the results of hasNoCopies, by the log index of the removal.
	withoutCopies map[uint64]bool
	history       storeHistory
}

func (c *removalCheck) advanceRemovals(ctx context.Context) error {
	c.history.observe(c.Stores(ctx))
	err := c.scan(ctx, c.mayAdvance)
	if !slices.ContainsFunc(c.Stores(ctx), RegionStore.isDraining) {
		clear(c.comparisons)
		clear(c.damageFound)
	}
	return err
}

// mayAdvance reports whether a store is draining and its removal may continue. The scan relies on the recorded copies, so these are
// first compared with the remaining stores.
func (c *removalCheck) mayAdvance(ctx context.Context, row *metav1.RegionStore) (bool, error) {
	if !isDraining(row) {
		return false, nil
	}
	stores := c.Stores(ctx)
	c.history.observe(stores)
	if err := c.checkSource(ctx, stores, row); err != nil || c.mayLackBackups(ctx, stores) {
		c.listed = time.Time{}
		return false, err
	}
	if err := c.checkNoImports(ctx, row.GetRegion()); err != nil {
		return false, err
	}
	started := row.GetChanged().GetIndex()
	damageFound, isDamaged := map[string]time.Time{}, map[string]bool{}
	for _, s := range c.Targets(ctx) {
		found, isCurrent := c.lastDamage(ctx, s.Region)
		previous, wasListed := c.damageFound[s.Region]
		isNew := wasListed && !found.Equal(previous)
		damageFound[s.Region], isDamaged[s.Region] = found, isCurrent || isNew
	}
	isListed := started <= c.removal && time.Since(c.listed) < listingMaxAge && maps.EqualFunc(damageFound, c.damageFound, time.Time.Equal)
	source, canRepair := usableStore(stores, row)
	verifyAll := canRepair && len(c.Targets(ctx)) == 1 && started > c.verified // No second copy will remain.
	if isListed && !verifyAll {
		if canRepair {
			return c.checkKept(ctx, source, row)
		}
		return true, nil
	}
	for _, s := range c.Targets(ctx) {
		if s.Err != nil {
			return false, storeError(s.Region, s.Err)
		}
		var err error
		if verifyAll {
			err = c.verifyLastStore(ctx, s, fmt.Sprint(started, " ", c.summarizeDamage(ctx, s)))
		} else {
			listing := Listing{Reader: c.watched[s.Region].limited, Damaged: isDamaged[s.Region], recoverMissing: c.recoverFromDraining}
			_, err = c.dropMissingCopies(ctx, s, listing)
		}
		if err != nil {
			return false, err
		}
	}
	if verifyAll {
		c.verified = started
		clear(c.reads)
	}
	c.listed, c.removal, c.damageFound = time.Now(), max(c.removal, started), damageFound
	return false, nil // The listing may have taken long, so the next call checks the other conditions again.
}

func (r *Regions) lastDamage(ctx context.Context, region string) (found time.Time, isCurrent bool) {
	if r.cfg.LastDamage == nil {
		return time.Time{}, false
	}
	return r.cfg.LastDamage(ctx, region)
}

// summarizeDamage returns a text that changes with the stores, and when damage is found in one. Earlier reads are then void.
func (r *Regions) summarizeDamage(ctx context.Context, stores ...RegionStore) string {
	times := map[uint64]int64{}
	for _, s := range stores {
		found, _ := r.lastDamage(ctx, s.Region)
		times[s.ID] = found.UnixMilli()
	}
	return fmt.Sprint(times)
}

func (r *Regions) checkNoImports(ctx context.Context, region string) error {
	if r.cfg.Imported == nil {
		return nil
	}
	names, err := r.cfg.Imported(ctx, region)
	if len(names) > 0 {
		err = fmt.Errorf("it has layers that were imported in place: run `pontoon import migrate %s`", names[0])
	}
	return storeError(region, err)
}
