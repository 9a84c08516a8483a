package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// backupLocation is the bucket or directory that backups are written to.
type backupLocation struct {
	// archive is nil if backups are disabled.
	archive     blobs.Archive
	description string
	close       func() error
	// bucket is the driver behind archive, or nil for a directory.
	bucket *bucket.Bucket
}

// openBackupLocation opens the configured backup location. A location that does not respond does not prevent the start:
// the backup job reports its failures. If member is true, the node already belongs to a cluster, so a missing layer
// directory is assumed to be unmounted and is not created.
func openBackupLocation(
	ctx context.Context, c *config.Config, w blobs.Watcher, identity *owner.Watch, member bool,
) (backupLocation, error) {
	where := c.BackupLocation()
	switch {
	case !c.Backup.Enabled:
		return backupLocation{close: func() error { return nil }}, nil
	case where.IsBucket():
		b, err := bucket.Open(ctx, where.ForBucket())
		if err != nil {
			return backupLocation{}, fmt.Errorf("open the backup location: %w", err)
		}
		archive := blobs.RetryArchive(b.Archive, w)
		if where.SameBucket(c.Storage) {
			archive = withChecks(archive, identity.Right)
		}
		return backupLocation{archive: archive, description: where.Description(), close: b.Close, bucket: b}, nil
	}
	dir := where.Filesystem.RootDirectory
	sharesLayerDir := c.Storage.Driver == "filesystem" && dir == c.Storage.Filesystem.RootDirectory
	s, err := fs.Open(ctx, fs.Config{Root: dir, Existing: sharesLayerDir && member})
	if err != nil {
		return backupLocation{}, fmt.Errorf("open backup.directory: %w", err)
	}
	reopen := func() error { _, err := s.Follow(); return err }
	archive := withChecks(s.Archive(), reopen)
	if sharesLayerDir {
		archive = withChecks(s.Archive(), reopen, identity.Right)
	}
	return backupLocation{archive: blobs.RetryArchive(archive, w), description: "directory " + dir, close: s.Close}, nil
}

// backupsFollowLayers reports whether the backups are configured to be in the store of the section storage. They then move
// with the layers in a swap.
func backupsFollowLayers(c *config.Config) bool {
	return c.BackupLocation().Place() == c.Storage.Place()
}

// StoredBackups is a backup location that a command has opened.
type StoredBackups struct {
	Archive blobs.Archive
	// Objects holds the ownership markers, if the location is also a layer store.
	Objects blobs.Objects
	Close   func() error
}

// OpenBackups opens the configured backup location, even if backups are disabled.
func OpenBackups(ctx context.Context, c *config.Config) (stored StoredBackups, err error) {
	if backupsFollowLayers(c) {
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
	if err == nil && len(c.Regions) > 1 && backupsFollowLayers(c) {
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
	return StoredBackups{blobs.RetryArchive(b.Archive, nopWatcher{}), b.Driver, b.Close}.withMarkers(ctx, c.Marker)
}

// OpenDirectoryArchive opens the backups in dir, which it creates if necessary.
func OpenDirectoryArchive(ctx context.Context, dir string) (StoredBackups, error) {
	s, err := fs.Open(ctx, fs.Config{Root: dir})
	if err != nil {
		return StoredBackups{}, fmt.Errorf("open the backup directory: %w", err)
	}
	return StoredBackups{s.Archive(), s, s.Close}.withMarkers(ctx, nil) // It may be the copy of a bucket.
}

// nopWatcher is a blobs.Watcher for commands that record no metrics.
type nopWatcher struct{}

func (nopWatcher) Refused(string)  {}
func (nopWatcher) Repeated(string) {}
func (nopWatcher) Opened(bool)     {}
