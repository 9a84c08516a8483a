package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionLocations returns Site.Location by region. It changes when a store is replaced or has been filled.
func (r *registry) regionLocations(ctx context.Context) map[string]string {
	locations := map[string]string{}
	for _, s := range r.regionalStores(ctx) {
		locations[s.Region] = fmt.Sprint(s.ID, s.State)
	}
	return locations
}

// addRegionSites adds the regional stores to a verification. Layers and backups are separate sites, because different jobs copy them.
func (r *registry) addRegionSites(c *verification.Config, locations map[string]string) {
	for _, region := range slices.Sorted(maps.Keys(locations)) {
		c.Regions = append(c.Regions, r.regionLayers(region, locations[region]))
		if c.Primary != nil && backupsFollowLayers(r.cfg) && r.regionStores[region] != nil {
			c.Regions = append(c.Regions, r.regionBackups(region, locations[region]))
		}
	}
	if c.Primary != nil && len(locations) > 0 {
		c.PrimaryName = "the imported layers"
		c.Primary.Skips = func(_ *meta.View, blob *metav1.Blob) bool { return blob.GetStore() == r.store.name }
	}
}

// checkRegionUsable returns a short error while this node cannot read a region's store. The job region-stores reports the cause.
func (r *registry) checkRegionUsable(ctx context.Context, region string) error {
	if !slices.ContainsFunc(r.allStores(ctx), func(s listedStore) bool { return s.region == region && s.admit(ctx) == nil }) {
		return fmt.Errorf("the store of region %s is unusable", region)
	}
	return nil
}

func (r *registry) regionLayers(region, location string) *verification.Site {
	s := r.regionStores[region] // If it is nil, Open fails.
	return &verification.Site{
		Region: region, Location: location,
		Source: func(string) (blobs.Source, error) { return s.blobs, nil },
		Skips: func(v *meta.View, blob *metav1.Blob) bool {
			return blob.GetStore() != r.store.name || !v.RegionStores().Has(blob, region)
		},
		Inspect: func(ctx context.Context) (verification.Placement, error) { return r.inspectRegion(ctx, region) },
		Open:    func(ctx context.Context) (uint64, error) { return 0, r.checkRegionUsable(ctx, region) },
		Lag: func(ctx context.Context) (time.Duration, error) {
			return 0, cmp.Or(r.checkRegionUsable(ctx, region), r.checkScrubReads(ctx))
		},
	}
}

func (r *registry) regionBackups(region, location string) *verification.Site {
	return &verification.Site{
		Region: region, Location: location, Archive: r.regionStores[region].archive, Owns: r.gc.regionMarks[region].owns,
		Lag: func(context.Context) (time.Duration, error) { return 0, nil },
		Open: func(ctx context.Context) (uint64, error) {
			archived, err := r.archivedLog()
			if err == nil && r.isCopyingBackups(ctx) {
				err = fmt.Errorf("%w: backups are being copied between the regions", verification.ErrPending)
			}
			return archived.Head, cmp.Or(r.checkRegionUsable(ctx, region), r.pause().CheckBackups(), err)
		},
	}
}
