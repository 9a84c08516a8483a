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

// backupPlace is where backups go.
type backupPlace struct {
	// archive is nil when there are none.
	archive blobs.Archive
	where   string
	close   func() error
	// bucket is the driver below archive; nil for a directory.
	bucket *s3.Store
	// renew takes new credentials, as that of the store does; nil for a directory.
	renew func(context.Context, config.S3Config) (changed bool, err error)
}

// openBackupPlace opens where backups go, as configured. A place that does not answer is no reason not
// to start: the duty says loudly that backups fail. member: the node is of a cluster, so the directory of layers is there or
// not mounted.
func openBackupPlace(ctx context.Context, c *config.Config, w blobs.Watcher, same *owner.Watch, member bool) (backupPlace, error) {
	b := c.Backup
	switch {
	case !b.Enabled:
		return backupPlace{close: func() error { return nil }}, nil
	case b.Directory == "" && b.S3.Bucket != "":
		place, err := openBackupBucket(ctx, b.S3, w)
		if l := c.Storage.S3; err == nil && c.Storage.Driver == "s3" && b.S3.Bucket == l.Bucket && b.S3.RegionEndpoint == l.RegionEndpoint {
			place.archive = guardedAll(place.archive, same.Right)
		}
		return place, err
	}
	dir := cmp.Or(b.Directory, c.Storage.Filesystem.RootDirectory)
	beside := c.Storage.Driver == "filesystem" && dir == c.Storage.Filesystem.RootDirectory
	s, err := fs.Open(ctx, fs.Config{Root: dir, Existing: beside && member})
	if err != nil {
		return backupPlace{}, fmt.Errorf("open backup.directory: %w", err)
	}
	follow := func() error { _, err := s.Follow(); return err }
	archive := guardedAll(s.Archive(), follow)
	if beside {
		archive = guardedAll(s.Archive(), follow, same.Right)
	}
	return backupPlace{archive: blobs.RetryArchive(archive, w), where: "directory " + dir, close: s.Close}, nil
}

func openBackupBucket(ctx context.Context, c config.S3Config, w blobs.Watcher) (backupPlace, error) {
	credentials, err := newRenewal(ctx, c)
	if err != nil {
		return backupPlace{}, fmt.Errorf("open the backup location: %w", err)
	}
	config := c.ForDriver()
	config.Keys = credentials.keys
	s, err := s3.Open(ctx, config)
	if err != nil {
		return backupPlace{}, fmt.Errorf("open the backup location: %w", err)
	}
	return backupPlace{archive: blobs.RetryArchive(s.Archive(), w), where: "s3 " + c.RegionEndpoint + "/" + c.Bucket, close: s.Close,
		renew: credentials.renew, bucket: s}, nil
}

// OpenBackups opens the configured place of backups, also one to which nothing is written now.
func OpenBackups(ctx context.Context, c *config.Config) (blobs.Archive, func() error, error) {
	if c.Backup.Directory == "" && c.Backup.S3.Bucket != "" {
		return OpenBucketArchive(ctx, c.Backup.S3)
	}
	return OpenDirectoryArchive(ctx, cmp.Or(c.Backup.Directory, c.Storage.Filesystem.RootDirectory))
}

// OpenBucketArchive opens a bucket, which must be there.
func OpenBucketArchive(ctx context.Context, c config.S3Config) (blobs.Archive, func() error, error) {
	s, err := s3.Open(ctx, c.ForDriver())
	if err != nil {
		return nil, nil, err
	}
	if err := s.Check(ctx); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	return blobs.RetryArchive(s.Archive(), unwatched{}), s.Close, nil
}

// OpenDirectoryArchive opens a backup directory.
func OpenDirectoryArchive(ctx context.Context, dir string) (blobs.Archive, func() error, error) {
	s, err := fs.Open(ctx, fs.Config{Root: dir})
	if err != nil {
		return nil, nil, fmt.Errorf("open the backup directory: %w", err)
	}
	return s.Archive(), s.Close, nil
}

// unwatched is blobs.Watcher for verbs that count nothing.
type unwatched struct{}

func (unwatched) Refused(string)  {}
func (unwatched) Repeated(string) {}
func (unwatched) Opened(bool)     {}
