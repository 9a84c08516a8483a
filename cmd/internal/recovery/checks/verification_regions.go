package checks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionLocation changes when a store is replaced or has been filled, and when it starts or stops receiving backups.
type regionLocation struct {
	// name is Site.Location.
	name       string
	hasBackups bool
}

// regionLocations returns the locations by region.
func (k *Checks) regionLocations(ctx context.Context) map[string]regionLocation {
	locations := map[string]regionLocation{}
	for _, s := range k.storage.RegionalStores(ctx) {
		hasBackups := s.State != metav1.RegionStoreState_REGION_STORE_STATE_DRAINING && s.WriteErr == nil
		locations[s.Region] = regionLocation{fmt.Sprint(s.ID, s.State), hasBackups}
	}
	return locations
}

// addRegionSites adds the regional stores to a verification. Layers and backups are separate sites, because different jobs copy them.
func (k *Checks) addRegionSites(c *verification.Config, locations map[string]regionLocation) {
	for _, region := range slices.Sorted(maps.Keys(locations)) {
		c.Regions = append(c.Regions, k.regionLayers(region, locations[region].name))
		hasBackups := storage.BackupsFollowLayers(k.cfg) && locations[region].hasBackups
		if c.Primary != nil && hasBackups && k.storage.Stores.Regional[region] != nil {
			c.Regions = append(c.Regions, k.regionBackups(region, locations[region].name))
		}
	}
	if c.Primary != nil && len(locations) > 0 {
		c.PrimaryName = "the imported layers"
		c.Primary.Skips = func(_ *meta.View, blob *metav1.Blob) bool { return blob.GetStore() == storage.Name }
	}
}

// checkRegionUsable returns a short error while this node cannot read a region's store. The job region-stores reports the cause.
func (k *Checks) checkRegionUsable(ctx context.Context, region string) error {
	if !k.storage.Inventory.CanReadRegion(ctx, region) {
		return fmt.Errorf("the store of region %s is unusable", region)
	}
	return nil
}

func (k *Checks) regionLayers(region, location string) *verification.Site {
	s := k.storage.Stores.Regional[region] // If it is nil, Open fails.
	return &verification.Site{
		Region: region, Location: location,
		Source: func(string) (blobs.Source, error) { return s.Blobs, nil },
		Skips: func(v *meta.View, blob *metav1.Blob) bool {
			return blob.GetStore() != storage.Name || !v.RegionStores().Has(blob, region)
		},
		Inspect: func(ctx context.Context) (verification.Placement, error) {
			return k.storage.Inventory.InspectRegion(ctx, region)
		},
		Open: func(ctx context.Context) (uint64, error) { return 0, k.checkRegionUsable(ctx, region) },
		Lag: func(ctx context.Context) (time.Duration, error) {
			err := cmp.Or(k.checkRegionUsable(ctx, region), k.checkScrubReads(ctx))
			if err == nil && k.storage.Regions.KeptLayersPending() {
				err = fmt.Errorf("%w: the layers of older backups are being copied between the regions", verification.ErrPending)
			}
			return 0, err
		},
	}
}

func (k *Checks) regionBackups(region, location string) *verification.Site {
	return &verification.Site{
		Region: region, Location: location, Archive: k.storage.Stores.Regional[region].Archive, Owns: k.storage.Owner.RegionCheck(region),
		Lag: func(context.Context) (time.Duration, error) { return 0, nil },
		Open: func(ctx context.Context) (uint64, error) {
			archived, err := k.archivedLog()
			if err == nil && k.storage.IsCopyingBackups(ctx) {
				err = fmt.Errorf("%w: backups are being copied between the regions", verification.ErrPending)
			}
			return archived.Head, cmp.Or(k.checkRegionUsable(ctx, region), k.pause.CheckBackups(), err)
		},
	}
}
