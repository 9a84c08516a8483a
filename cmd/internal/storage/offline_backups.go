package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
)

// StoredBackups is a backup location that a command has opened.
type StoredBackups struct {
	Archive blobs.Archive
	// Objects holds the ownership markers, if the location is also a layer store.
	Objects blobs.Objects
	Close   func() error
}

// OpenBackups opens the configured backup location, even if backups are disabled.
func OpenBackups(ctx context.Context, c *config.Config) (stored StoredBackups, err error) {
	if BackupsFollowLayers(c) {
		if c, _, err = applyStoreRoles(ctx, c); err != nil {
			return StoredBackups{}, err
		}
	}
	where := c.BackupLocation()
	if where.IsBucket() {
		where.Marker = c.Storage.Marker
		stored, err = OpenBucketArchive(ctx, where)
	} else {
		stored, err = OpenDirectoryArchive(ctx, where.Filesystem.RootDirectory)
	}
	if err == nil && len(c.Regions) > 1 && BackupsFollowLayers(c) {
		stored = stored.withOtherRegions(ctx, c)
	}
	return stored, err
}

// OpenBucketArchive opens the backups in a bucket, which must exist.
func OpenBucketArchive(ctx context.Context, c config.StorageConfig) (StoredBackups, error) {
	b, err := bucket.Open(ctx, c.ForBucket())
	if err != nil {
		return StoredBackups{}, err
	}
	if err := b.Check(ctx); err != nil {
		return StoredBackups{}, errors.Join(err, b.Close())
	}
	archive := blobs.RetryArchive(b.Archive, storageMetrics{m: metrics.New()})
	return StoredBackups{archive, b.Driver, b.Close}.withMarkers(ctx, c.Marker)
}

// OpenDirectoryArchive opens the backups in dir, which it creates if necessary.
func OpenDirectoryArchive(ctx context.Context, dir string) (StoredBackups, error) {
	s, err := fs.Open(ctx, fs.Config{Root: dir})
	if err != nil {
		return StoredBackups{}, fmt.Errorf("open the backup directory: %w", err)
	}
	return StoredBackups{s.Archive(), s, s.Close}.withMarkers(ctx, nil) // It may be the copy of a bucket.
}

// withMarkers returns b with Objects that follow the pointers to markers. location may be nil.
func (b StoredBackups) withMarkers(ctx context.Context, location *config.StorageConfig) (StoredBackups, error) {
	const section = "storage.marker"
	l, err := openMarkerLocation(ctx, location, section)
	if err != nil {
		return StoredBackups{}, errors.Join(err, b.Close())
	}
	return StoredBackups{b.Archive, newMarkers(b.Objects, b.Archive, section, l.Location), l.closingAlso(b.Close)}, nil
}

// ReplicaAsPrimary returns the configuration with which a cluster would be restored from its replica. It returns an error unless the
// replica has been filled by that cluster. c must have a replica.
func ReplicaAsPrimary(ctx context.Context, c *config.Config, clusterID string) (*config.Config, error) {
	c, _, err := applyStoreRoles(ctx, c)
	if err != nil {
		return nil, err
	}
	from := *c
	from.Storage, from.Replica.Storage, from.Stores = c.Storage.WithStore(c.Replica.Storage), config.StorageConfig{}, nil
	from.Backup.SetBucket(c.Replica.Storage)
	s, err := OpenExistingOfflineStore(ctx, &from)
	if err != nil {
		return nil, err
	}
	marker, err := s.store.ReadReplicaMarker(ctx)
	if err == nil && (marker.Source().Cluster != clusterID || marker.Complete.Index == 0) {
		err = fmt.Errorf("it has no complete copy of cluster %s", clusterID)
	}
	if err != nil && marker.ID == "" && !from.Storage.IsBucket() {
		err = fmt.Errorf("%w: mount the replica at %s, or correct its rootdirectory", err, from.Storage.Filesystem.RootDirectory)
	}
	return &from, errors.Join(err, s.Close())
}

// OpenReplicaBackups opens the replica's copy of the backups, without Objects. It creates nothing. c must have a replica.
func OpenReplicaBackups(ctx context.Context, c *config.Config) (StoredBackups, error) {
	c, _, err := applyStoreRoles(ctx, c)
	if err != nil {
		return StoredBackups{}, err
	}
	var other OfflineRegions
	if err := other.open(ctx, config.RegionConfig{Storage: c.Replica.Storage, Section: "replica"}); err != nil {
		return StoredBackups{}, errors.Join(err, other.Close())
	}
	return StoredBackups{Archive: other.archives[0].Archive, Close: other.Close}, nil
}

// ReadProgress reads the heads of a cluster in all configured stores and in the backup location. It creates nothing, and omits
// directories that are not mounted. After an error, the result has the heads of the other locations.
func ReadProgress(ctx context.Context, c *config.Config, clusterID string) (outdated.Progress, error) {
	locations := append([]config.RegionConfig{{Storage: c.Storage, Section: c.StorageSection()}}, c.OtherRegions()...)
	if c.Replica.Configured() {
		locations = append(locations, config.RegionConfig{Storage: c.Replica.Storage, Section: "replica"})
	}
	if !BackupsFollowLayers(c) {
		locations = append(locations, config.RegionConfig{Storage: c.BackupLocation(), Section: "backup"})
	}
	var opened OfflineRegions
	defer func() { _ = opened.Close() }() // Nothing was written.
	var errs []error
	for _, l := range locations {
		if err := opened.open(ctx, l); err != nil && l.Storage.IsBucket() {
			errs = append(errs, err)
		}
	}
	var archives []blobs.Archive
	for _, region := range opened.archives {
		archives = append(archives, region.Archive)
	}
	p, err := outdated.ReadProgress(ctx, clusterID, archives...)
	return p, errors.Join(append(errs, err)...)
}

// OfflineRegions gives commands that run without a node read access to the stores of the other regions.
type OfflineRegions struct {
	Layers backup.OtherRegions
	// Warnings name the stores that are left out, because they do not respond.
	Warnings []string

	archives []backup.Region
	stores   []*Store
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
	s, err := openStore(ctx, c.Storage, storeOptions{section: c.Section})
	if err != nil {
		return err
	}
	o.stores = append(o.stores, s)
	if err := s.CheckMounted(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if err := s.check(ctx); err != nil {
		return err
	}
	o.Layers = append(o.Layers, s.Blobs)
	o.archives = append(o.archives, undeletableRegion(c.Name, s.Archive))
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
