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

// backups implements admin.Backups. It holds the backup job, which runs on the leader, and the backup location.
type backups struct {
	job    *backup.Keeper
	cfg    *config.Config
	ledger meta.Ledger
	backupLocation
}

// openBackups opens the backup location and registers the backup job.
//
// The job checks that this cluster owns the layer store before it deletes old backups (GC-9). A copy of the cluster that
// was restored or recovered elsewhere fails that check, so it cannot delete backups that this cluster needs. A clone of
// all disks that simply continues to run cannot be told apart from the original.
func (r *registry) openBackups(ctx context.Context) error {
	location, err := openBackupLocation(ctx, r.cfg, storageMetrics{r.metrics, "backup"}, r.storeIdentity, r.node.ClusterID() != "")
	if err != nil {
		return err
	}
	r.backup = &backups{cfg: r.cfg, ledger: r.ledger, backupLocation: location}
	backupConfig := r.cfg.Backup
	c := backup.Config{
		Ledger: r.ledger, Schedule: backupConfig.Schedule, Keep: int(backupConfig.Keep), KeepFor: backupConfig.KeepFor,
		Release: r.process.Release, Logger: r.log, Metrics: r.metrics, Now: r.faults.Now(),
	}
	if location.archive != nil {
		c.Archive, c.Owns = r.faults.Archive(withWriteProbe(location.archive, r.log)), r.gc.checkOwner
		r.log.Info("backups are written to "+location.description, "schedule", backupConfig.Schedule, "log", backupConfig.Log)
		if backupConfig.Log {
			c.Log = r.node
		}
	}
	if r.backup.job, err = backup.New(c); err != nil {
		return err
	}
	addLeaderJob(r.node, "backup", r.backup.job.Run)
	return nil
}

// Request implements admin.Backups.
func (b *backups) Request(ctx context.Context, by *metav1.Envelope, hold bool) (string, error) {
	return b.job.Request(ctx, by, hold)
}

// Read implements admin.Backups.
func (b *backups) Read(ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer) (*adminv1.WrittenSnapshot, error) {
	id, out, err := b.job.SaveFile(ctx, by, hold, opened, w)
	if err != nil {
		return nil, err
	}
	m := out.Manifest
	return &adminv1.WrittenSnapshot{Id: id, Index: m.Index, Term: m.Term, ClusterTime: m.ClusterTime, WallTime: m.WallTime,
		Size: out.Size, Sha256: out.SHA256}, nil
}

// RestoreWarnings returns a warning for `snapshot save` if the cluster secret would be lost with the data directory and
// something depends on it. Backups contain values that are encrypted with the secret, but never the secret itself.
func (b *backups) RestoreWarnings(ctx context.Context) []string {
	warning := b.cfg.SecretAtRisk()
	if warning == "" {
		return nil
	}
	var encrypted [][]byte
	err := b.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		encrypted, err = v.Sealed()
		return err
	})
	if err == nil && len(encrypted) == 0 && b.cfg.HTTP.TLS.Mode != "issued" {
		return nil
	}
	return []string{warning}
}
