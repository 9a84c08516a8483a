package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// backupLocation is the bucket or directory that backups are written to.
type backupLocation struct {
	// archive is nil if backups are disabled.
	archive     blobs.Archive
	description string
	close       func() error
	// bucket is the driver behind archive, or nil for a directory.
	bucket *s3.Store
	// renewCredentials switches to new S3 credentials; see credentialRenewer.renew. It is nil for a directory.
	renewCredentials func(context.Context, config.S3Config) (changed bool, err error)
}

// openBackupLocation opens the configured backup location. A location that does not respond does not prevent the start:
// the backup job reports its failures. If member is true, the node already belongs to a cluster, so a missing layer
// directory is assumed to be unmounted and is not created.
func openBackupLocation(ctx context.Context, c *config.Config, w blobs.Watcher, identity *owner.Watch, member bool) (backupLocation, error) {
	b := c.Backup
	switch {
	case !b.Enabled:
		return backupLocation{close: func() error { return nil }}, nil
	case b.Directory == "" && b.S3.Bucket != "":
		location, err := openBackupBucket(ctx, b.S3, w)
		if l := c.Storage.S3; err == nil && c.Storage.Driver == "s3" && b.S3.Bucket == l.Bucket && b.S3.RegionEndpoint == l.RegionEndpoint {
			location.archive = withChecks(location.archive, identity.Right)
		}
		return location, err
	}
	dir := cmp.Or(b.Directory, c.Storage.Filesystem.RootDirectory)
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
	b, s := c.Backup, c.Storage
	if b.Directory == "" && b.S3.Bucket != "" {
		return s.Driver == "s3" && b.S3.Place() == s.S3.Place()
	}
	return s.Driver == "filesystem" && (b.Directory == "" || b.Directory == s.Filesystem.RootDirectory)
}

func openBackupBucket(ctx context.Context, c config.S3Config, w blobs.Watcher) (backupLocation, error) {
	credentials, err := newCredentialRenewer(ctx, c)
	if err != nil {
		return backupLocation{}, fmt.Errorf("open the backup location: %w", err)
	}
	config := c.ForDriver()
	config.Keys = credentials.keys
	s, err := s3.Open(ctx, config)
	if err != nil {
		return backupLocation{}, fmt.Errorf("open the backup location: %w", err)
	}
	return backupLocation{archive: blobs.RetryArchive(s.Archive(), w), description: "s3 " + c.RegionEndpoint + "/" + c.Bucket, close: s.Close,
		renewCredentials: credentials.renew, bucket: s}, nil
}

// StoredBackups is a backup location that a command has opened.
type StoredBackups struct {
	Archive blobs.Archive
	// Objects holds the ownership markers, if the location is also a layer store.
	Objects blobs.Objects
	Close   func() error
}

// OpenBackups opens the configured backup location, even if backups are disabled.
func OpenBackups(ctx context.Context, c *config.Config) (_ StoredBackups, err error) {
	if backupsFollowLayers(c) {
		if c, _, err = applyStoreRoles(ctx, c); err != nil {
			return StoredBackups{}, err
		}
	}
	if c.Backup.Directory == "" && c.Backup.S3.Bucket != "" {
		return OpenBucketArchive(ctx, c.Backup.S3)
	}
	return OpenDirectoryArchive(ctx, cmp.Or(c.Backup.Directory, c.Storage.Filesystem.RootDirectory))
}

// OpenBucketArchive opens the backups in a bucket, which must exist.
func OpenBucketArchive(ctx context.Context, c config.S3Config) (StoredBackups, error) {
	s, err := s3.Open(ctx, c.ForDriver())
	if err != nil {
		return StoredBackups{}, err
	}
	if err := s.Check(ctx); err != nil {
		return StoredBackups{}, errors.Join(err, s.Close())
	}
	return StoredBackups{blobs.RetryArchive(s.Archive(), nopWatcher{}), s, s.Close}, nil
}

// OpenDirectoryArchive opens the backups in dir, which it creates if necessary.
func OpenDirectoryArchive(ctx context.Context, dir string) (StoredBackups, error) {
	s, err := fs.Open(ctx, fs.Config{Root: dir})
	if err != nil {
		return StoredBackups{}, fmt.Errorf("open the backup directory: %w", err)
	}
	return StoredBackups{s.Archive(), s, s.Close}, nil
}

// nopWatcher is a blobs.Watcher for commands that record no metrics.
type nopWatcher struct{}

func (nopWatcher) Refused(string)  {}
func (nopWatcher) Repeated(string) {}
func (nopWatcher) Opened(bool)     {}
