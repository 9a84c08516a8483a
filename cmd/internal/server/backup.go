package server

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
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

// newBackups opens the place of backups. owns proves that the layers are this cluster's (GC-9): a copy of it that was
// recovered or restored elsewhere is another life, and must not remove what this one needs. A copy of all disks that goes
// on as it was has the same life, and is not told apart.
func (r *registry) openBackups(ctx context.Context) error {
	place, err := openBackupPlace(ctx, r.cfg, storageMetrics{r.metrics, "backup"}, r.same, r.node.ClusterID() != "")
	if err != nil {
		return err
	}
	r.backup = &backups{cfg: r.cfg, ledger: r.ledger, backupPlace: place}
	settings := r.cfg.Backup
	c := backup.Config{
		Ledger: r.ledger, Schedule: settings.Schedule, Keep: int(settings.Keep), KeepFor: settings.KeepFor,
		Release: r.process.Release, Logger: r.log, Metrics: r.metrics, Now: r.faults.Now(),
	}
	if place.archive != nil {
		c.Archive, c.Owns = r.faults.Archive(guarded(place.archive, r.log)), r.gc.checkOwner
		r.log.Info("backups are written to "+place.where, "schedule", settings.Schedule, "log", settings.Log)
		if settings.Log {
			c.Log = r.node
		}
	}
	if r.backup.keeper, err = backup.New(c); err != nil {
		return err
	}
	addLeaderJob(r.node, "backup", r.backup.keeper.Run)
	return nil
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
