package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// backups implements admin.Backups. It holds the backup job, which runs on the leader, and the backup location.
type backups struct {
	job       *backup.Keeper
	cfg       *config.Config
	ledger    meta.Ledger
	keys      crypt.Keys
	clusterID func() string
	// verification proves that the backups can be restored. storeInDataDir has an entry for each of storeRoles.stores.
	verification   verification.Service
	storeInDataDir [2]bool
	// storeOnDataDisk compares the file systems at startup, so that the status does not wait for a mount.
	storeOnDataDisk [2]verification.Sharing
	// backupLocation.archive has the objects as they are stored, which may be encrypted.
	backupLocation
}

// decrypted returns the view of stored that the writers and readers of backups use, or nil if stored is nil.
func (b *backups) decrypted(stored blobs.Archive) blobs.Archive {
	if stored == nil {
		return nil
	}
	return backup.RequireKey(b.keys.Archive(stored))
}

// openBackups opens the backup location and registers the jobs that write and verify backups.
//
// The backup job checks that this cluster owns the layer store before it deletes old backups (GC-9). A copy of the cluster that
// was restored or recovered elsewhere fails that check, so it cannot delete backups that this cluster needs. So does a clone
// of all disks, once the other copy has client changes.
func (r *registry) openBackups(ctx context.Context) error {
	keys, err := r.cfg.BackupEncryption.Keys()
	if err != nil {
		return err
	}
	location, err := openBackupLocation(ctx, r.cfg, storageMetrics{r.metrics, "backup"}, r.storeIdentity, r.node.ClusterID() != "")
	if err != nil {
		return err
	}
	if r.hasReplica() && location.archive != nil && backupsFollowLayers(r.cfg) {
		second := withChecks(r.roles.stores[1].archive, r.storeIdentity.Right)
		location.archive = switchingArchive{byRole[blobs.Archive]{r.roles, [2]blobs.Archive{location.archive, second}}}
		location.description = "the primary store"
	}
	if r.regions != nil && location.archive != nil && backupsFollowLayers(r.cfg) {
		location.archive, location.description = r.openRegionalArchive(location.archive), "the stores of all regions"
	}
	r.backup = &backups{cfg: r.cfg, ledger: r.ledger, keys: keys, clusterID: r.node.ClusterID, backupLocation: location}
	backupConfig := r.cfg.Backup
	c := backup.Config{
		Ledger: r.ledger, Schedule: backupConfig.Schedule, Keep: int(backupConfig.Keep), KeepFor: backupConfig.KeepFor,
		Release: r.process.Release, Logger: r.log, Metrics: r.metrics, Now: r.faults.Now(),
	}
	if location.archive != nil {
		probed := withWriteProbe(location.archive, r.gc.checkOwnerWithAdvice, r.log)
		c.Archive, c.Owns = r.faults.Archive(r.backup.decrypted(probed)), r.gc.checkMayDelete
		guarded := r.guardBackups(c.Archive)
		c.Archive, c.Copies, c.IsGuest = guarded, guarded, guarded.IsGuest
		_, c.PartialListings = location.archive.(*backup.Regional)
		r.log.Info("backups are written to "+location.description,
			"schedule", backupConfig.Schedule, "log", backupConfig.Log, "encrypted", keys.Encrypts())
		r.addNodeJob(untilShutdown, "backup-key", r.backup.watchKey)
		if backupConfig.Log {
			c.Log = r.node
		}
	}
	if r.backup.job, err = backup.New(c); err != nil {
		return err
	}
	addLeaderJob(r.node, "backup", r.roles.restarting(func(ctx context.Context, a roleAssignment) error {
		if a.finishing { // The new primary store has not received the last backups yet.
			<-ctx.Done()
			return nil
		}
		return r.backup.job.Run(ctx)
	}))
	return r.openProtection()
}

// Request implements admin.Backups.
func (b *backups) Request(ctx context.Context, by *metav1.Envelope, hold bool) (string, error) {
	if err := b.checkKey(ctx); errors.Is(err, crypt.ErrNoKey) { // The leader reports and retries other errors.
		return "", meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_BACKUP, "%s", err)
	}
	return b.job.Request(ctx, by, hold)
}

// watchKey reports if the identity file, which a restart or a restore would use, does not decrypt the backups.
func (b *backups) watchKey(ctx context.Context) error {
	return verification.WatchKey(ctx, b.archive, b.cfg.BackupEncryption.Keys, b.clusterID)
}

// keyCheckTimeout limits how long a backup location that does not respond delays the request for a snapshot.
const keyCheckTimeout = 2 * time.Second

// checkKey returns crypt.ErrNoKey if this node cannot decrypt the newest snapshot.
func (b *backups) checkKey(ctx context.Context) error {
	if b.archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, keyCheckTimeout)
	defer cancel()
	return backup.CheckKey(ctx, b.keys.Archive(b.archive), b.clusterID())
}

// Read implements admin.Backups. The client may lack the key of an encrypted file, so the reported size and checksum are then
// those of the whole file.
func (b *backups) Read(
	ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer,
) (*adminv1.WrittenSnapshot, error) {
	if !b.keys.Encrypts() {
		return b.readPlain(ctx, by, hold, opened, w)
	}
	file := &summingWriter{w: w, sum: sha256.New()}
	var plain struct{ io.WriteCloser }
	written, err := b.readPlain(ctx, by, hold, func(id string) (err error) {
		if err = opened(id); err == nil { // The client needs the ID before the first byte, and Encrypt writes a header.
			plain.WriteCloser, err = b.keys.Encrypt(file)
		}
		return err
	}, &plain)
	if err != nil {
		return nil, err
	}
	if err := plain.Close(); err != nil {
		return nil, fmt.Errorf("encrypt backup: %w", err)
	}
	written.Size, written.Sha256 = file.size, file.sum.Sum(nil)
	return written, nil
}

// summingWriter counts and hashes the bytes that it writes to w.
type summingWriter struct {
	w    io.Writer
	sum  hash.Hash
	size int64
}

func (s *summingWriter) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	s.sum.Write(p[:n])
	s.size += int64(n)
	return n, err
}

func (b *backups) readPlain(
	ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer,
) (*adminv1.WrittenSnapshot, error) {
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
