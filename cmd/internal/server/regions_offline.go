package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// OfflineRegions gives commands that run without a node read access to the stores of the other regions.
type OfflineRegions struct {
	Layers backup.OtherRegions
	// Warnings name the stores that are left out, because they do not respond.
	Warnings []string

	archives []backup.Region
	stores   []*store
}

// OpenOtherRegions opens the configured stores of the other regions, which may be none. It creates nothing.
func OpenOtherRegions(ctx context.Context, c *config.Config) *OfflineRegions {
	o := &OfflineRegions{}
	for _, region := range c.OtherRegions() {
		if err := o.open(ctx, region); err != nil {
			o.Warnings = append(o.Warnings, fmt.Sprintf("continuing without the store of region %s: %v", region.Name, err))
		}
	}
	return o
}

func (o *OfflineRegions) open(ctx context.Context, c config.RegionConfig) error {
	s, err := openDriver(ctx, c.Storage, c.Section, storageMetrics{metrics.New(), "region"}, true, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	o.stores = append(o.stores, s)
	if err := s.checkMounted(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if err := s.check(ctx); err != nil {
		return err
	}
	o.Layers = append(o.Layers, s.blobs)
	o.archives = append(o.archives, undeletableRegion(c.Name, s.archive))
	return nil
}

func undeletableRegion(name string, archive blobs.Archive) backup.Region {
	return backup.Region{Name: name, Archive: archive, Owns: func(context.Context) error { return blobs.ErrUnsupported }}
}

// Close closes the stores.
func (o *OfflineRegions) Close() (err error) {
	for _, s := range o.stores {
		err = errors.Join(err, s.close())
	}
	return err
}

// withOtherRegions adds the backups in the other regions, because the store of this region may have missed the newest.
func (b StoredBackups) withOtherRegions(ctx context.Context, c *config.Config) StoredBackups {
	others := OpenOtherRegions(ctx, c)
	all := slices.Insert(others.archives, 0, undeletableRegion(c.Cluster.Region, b.Archive))
	union := &backup.Regional{
		Available:        func(context.Context) []backup.Region { return all },
		Logger:           slog.New(slog.DiscardHandler),
		CompleteListings: true,
	}
	return StoredBackups{union, b.Objects, func() error { return errors.Join(b.Close(), others.Close()) }}
}
