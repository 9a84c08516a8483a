package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
)

// backupLocation is the bucket or directory that backups are written to.
type backupLocation struct {
	// Archive is nil if backups are disabled.
	Archive     blobs.Archive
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
			archive = withChecks(archive, identity.Right, identity.Verified)
		}
		return backupLocation{Archive: archive, description: where.Description(), close: b.Close, bucket: b}, nil
	}
	dir := where.Filesystem.RootDirectory
	if c.Storage.Driver != "filesystem" || dir != c.Storage.Filesystem.RootDirectory {
		d := newBackupDirectory(ctx, dir)
		return backupLocation{Archive: blobs.RetryArchive(d, w), description: "directory " + dir, close: d.close}, nil
	}
	s, err := fs.Open(ctx, fs.Config{Root: dir, Existing: member, MayHang: true})
	if err != nil {
		return backupLocation{}, fmt.Errorf("open backup.directory: %w", err)
	}
	reopen := func() error { _, err := s.Follow(); return err }
	archive := withChecks(s.Archive(), reopen, identity.Right, identity.Verified)
	return backupLocation{Archive: blobs.RetryArchive(archive, w), description: "directory " + dir, close: s.Close}, nil
}

// BackupsFollowLayers reports whether the backups are configured to be in the store of the section storage. They then move
// with the layers in a swap.
func BackupsFollowLayers(c *config.Config) bool {
	return c.BackupLocation().Place() == c.Storage.Place()
}

// probedArchive is a blobs.Archive that checks, before its first write, whether the backup location supports conditional
// writes. Some services ignore the condition, always or for concurrent writes, so two copies of a cluster could write the same
// backup. Such a location is accepted if this cluster owns the layer store, which only one copy does, or already has backups in
// it. Each write then looks for the object first.
type probedArchive struct {
	blobs.Archive
	owns func(context.Context) error
	log  *slog.Logger

	// probing guards the fields below, and blocks writes while the probe runs. A probe may retry, so a waiting write can be canceled.
	probing          *semaphore.Weighted
	probed, accepted bool
	// overwrites is true if the location failed the probe.
	overwrites bool
}

func newProbedArchive(archive blobs.Archive, owns func(context.Context) error, log *slog.Logger) *probedArchive {
	return &probedArchive{Archive: archive, owns: owns, log: log, probing: semaphore.NewWeighted(1)}
}

// errNoConditionalWrites reports that the backup location does not support conditional writes.
var errNoConditionalWrites = errors.New("the backup location does not support conditional writes, " +
	"so only the owner of the layer store may write to it")

// Put implements blobs.Archive.
func (p *probedArchive) Put(ctx context.Context, name string, body []byte) error {
	overwrites, err := p.ensureAccepted(ctx, name)
	if err != nil {
		return err
	}
	if overwrites {
		if _, err := p.Get(ctx, name); err == nil {
			return fmt.Errorf("put %s: %w", name, blobs.ErrExists)
		} else if !errors.Is(err, blobs.ErrNotFound) {
			return err
		}
	}
	return p.Archive.Put(ctx, name, body)
}

// ensureAccepted returns no error if the object name may be written, and reports whether the location overwrites objects.
func (p *probedArchive) ensureAccepted(ctx context.Context, name string) (overwrites bool, err error) {
	if p.probing.Acquire(ctx, 1) != nil {
		return false, fmt.Errorf("put %s: %w", name, context.Cause(ctx))
	}
	defer p.probing.Release(1)
	if !p.probed {
		err := owner.ProbeArchive(ctx, p.Archive)
		if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
			return false, fmt.Errorf("check whether the backup location supports conditional writes: %w", err)
		}
		p.probed, p.accepted, p.overwrites = true, err == nil, err != nil
	}
	if p.accepted {
		return p.overwrites, nil
	}
	if notOwner := p.owns(ctx); notOwner != nil {
		earlier, err := p.hasEarlierBackups(ctx, name)
		switch {
		case err != nil:
			return false, fmt.Errorf("look for earlier backups: %w", err)
		case !earlier:
			return false, fmt.Errorf("%w; set backup.s3 or backup.directory to another location, or solve this: %w",
				errNoConditionalWrites, notOwner)
		}
		p.log.Warn("the backup location ignores conditional writes: backups continue, but another cluster could overwrite them, "+
			"and old backups are deleted only while this cluster owns the layer store", "why", notOwner)
	}
	p.accepted = true
	return true, nil
}

// hasEarlierBackups reports whether the location has other objects of the cluster that the object name belongs to. The
// cluster ID is the second element of each name.
func (p *probedArchive) hasEarlierBackups(ctx context.Context, name string) (bool, error) {
	elements := strings.SplitAfterN(strings.Replace(name, backup.GuestSuffix, "", 1), "/", 3)
	for o, err := range p.List(ctx, strings.Join(elements[:min(2, len(elements))], ""), "") {
		if err != nil || o.Key != name {
			return err == nil, err
		}
	}
	return false, nil
}

// selectedArchive is a blobs.Archive that selects the archive for each call, or rejects the call.
type selectedArchive struct{ get func() (blobs.Archive, error) }

// withChecks returns an archive whose calls fail as unavailable, with the first error, if any of the checks fails. It keeps backups
// out of a directory that is not mounted, and out of a layer store that is not the cluster's.
func withChecks(archive blobs.Archive, checks ...func() error) blobs.Archive {
	return &selectedArchive{func() (blobs.Archive, error) {
		for _, check := range checks {
			if err := check(); err != nil {
				return nil, fmt.Errorf("%w: %w: backup location: %w", blobs.ErrRefused, blobs.ErrUnavailable, err)
			}
		}
		return archive, nil
	}}
}

// Put implements blobs.Archive.
func (a *selectedArchive) Put(ctx context.Context, name string, body []byte) error {
	archive, err := a.get()
	if err != nil {
		return err
	}
	return archive.Put(ctx, name, body)
}

// Get implements blobs.Archive.
func (a *selectedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	archive, err := a.get()
	if err != nil {
		return nil, err
	}
	return archive.Get(ctx, name)
}

// List implements blobs.Archive.
func (a *selectedArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	archive, err := a.get()
	if err != nil {
		return func(yield func(blobs.Object, error) bool) { yield(blobs.Object{}, err) }
	}
	return archive.List(ctx, prefix, after)
}

// Delete implements blobs.Archive.
func (a *selectedArchive) Delete(ctx context.Context, names ...string) error {
	archive, err := a.get()
	if err != nil {
		return err
	}
	return archive.Delete(ctx, names...)
}
