package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// backups is this node's part in backups: the keeper that runs while it leads, and the place they go to.
type backups struct {
	keeper *backup.Keeper
	cfg    *config.Config
	ledger meta.Ledger
	backupPlace
}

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

// newBackups opens the place of backups. owns proves that the layers are this cluster's (GC-9): a copy of it that was
// recovered or restored elsewhere is another life, and must not remove what this one needs. A copy of all disks that goes
// on as it was has the same life, and is not told apart.
func newBackups(ctx context.Context, c *config.Config, release string, n *cluster.Node, ledger meta.Ledger, owns func(context.Context) error,
	same *owner.Watch, f *faults.Faults, m *api.Metrics, log *slog.Logger) (*backups, error) {
	place, err := openBackupPlace(ctx, c, storageMetrics{m, "backup"}, same, n.ClusterID() != "")
	if err != nil {
		return nil, err
	}
	r := &backups{cfg: c, ledger: ledger, backupPlace: place}
	cfg := backup.Config{
		Ledger: ledger, Schedule: c.Backup.Schedule, Keep: int(c.Backup.Keep), KeepFor: c.Backup.KeepFor,
		Release: release, Logger: log, Metrics: m, Now: f.Now(),
	}
	if r.archive != nil {
		cfg.Archive, cfg.Owns = f.Archive(guarded(r.archive, log)), owns
		log.Info("backups are written to "+r.where, "schedule", c.Backup.Schedule, "log", c.Backup.Log)
	}
	if r.archive != nil && c.Backup.Log {
		cfg.Log = n
	}
	if r.keeper, err = backup.New(cfg); err != nil {
		return r, err
	}
	n.Lead(cluster.Duty{Name: "backup", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.keeper.Run(ctx) }})
	return r, nil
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

// Request is admin.Backups'.
func (r *backups) Request(ctx context.Context, by *metav1.Envelope, hold bool) (string, error) {
	return r.keeper.Request(ctx, by, hold)
}

// Read is admin.Backups'.
func (r *backups) Read(ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer) (*adminv1.WrittenSnapshot, error) {
	id, out, err := r.keeper.SaveFile(ctx, by, hold, opened, w)
	if err != nil {
		return nil, err
	}
	m := out.Manifest
	return &adminv1.WrittenSnapshot{Id: id, Index: m.Index, Term: m.Term, ClusterTime: m.ClusterTime, WallTime: m.WallTime,
		Size: out.Size, Sha256: out.SHA256}, nil
}

// RestoreWarnings tells `snapshot save` if something depends on a cluster secret that would be lost with the data directory.
func (r *backups) RestoreWarnings(ctx context.Context) []string {
	warning := r.cfg.SecretAtRisk()
	if warning == "" {
		return nil
	}
	var encrypted [][]byte
	err := r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		encrypted, err = v.Sealed()
		return err
	})
	if err == nil && len(encrypted) == 0 && r.cfg.HTTP.TLS.Mode != "issued" {
		return nil
	}
	return []string{warning}
}
