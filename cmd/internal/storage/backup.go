package storage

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
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Backups implements admin.Backups. It holds the backup job, which runs on the leader, and the backup location.
type Backups struct {
	Job       *backup.Keeper
	cfg       *config.Config
	ledger    meta.Ledger
	Keys      crypt.Keys
	clusterID func() string
	// backupLocation.Archive has the objects as they are stored, which may be encrypted.
	backupLocation
}

// decrypted returns the view of stored that the writers and readers of backups use, or nil if stored is nil.
func (b *Backups) decrypted(stored blobs.Archive) blobs.Archive {
	if stored == nil {
		return nil
	}
	return backup.RequireKey(b.Keys.Archive(stored))
}

// openBackups opens the backup location and registers the job that writes backups.
//
// The backup job checks that this cluster owns the layer store before it deletes old backups (GC-9). A copy of the cluster that
// was restored or recovered elsewhere fails that check, so it cannot delete backups that this cluster needs. So does a clone
// of all disks, once the other copy has client changes.
func (m *Member) openBackups(ctx context.Context, release string) error {
	keys, err := m.cfg.BackupEncryption.Keys()
	if err != nil {
		return err
	}
	location, err := openBackupLocation(ctx, m.cfg, storageMetrics{m.metrics, "backup"}, m.Identity, m.node.ClusterID() != "")
	if err != nil {
		return err
	}
	if m.Stores.HasReplica() && location.Archive != nil && BackupsFollowLayers(m.cfg) {
		second := withChecks(m.Stores.Second.Archive, m.Identity.Right, m.Identity.Verified)
		both := byRole[blobs.Archive]{m.Stores, location.Archive, second}
		location.Archive = &selectedArchive{func() (blobs.Archive, error) { return both.get(), nil }}
		location.description = "the primary store"
	}
	if m.Regions != nil && location.Archive != nil && BackupsFollowLayers(m.cfg) {
		location.Archive, location.description = m.openRegionalArchive(location.Archive), "the stores of all regions"
	}
	m.Backups = &Backups{cfg: m.cfg, ledger: m.ledger, Keys: keys, clusterID: m.node.ClusterID, backupLocation: location}
	backupConfig := m.cfg.Backup
	c := backup.Config{
		Ledger: m.ledger, Schedule: backupConfig.Schedule, Keep: int(backupConfig.Keep), KeepFor: backupConfig.KeepFor,
		Release: release, Logger: m.log, Metrics: m.metrics, Now: m.faults.Now(),
	}
	if location.Archive != nil {
		probed := newProbedArchive(location.Archive, m.Owner.checkOwnerWithAdvice, m.log)
		c.Archive, c.Owns = m.faults.Archive(m.Backups.decrypted(probed)), m.Owner.checkMayDelete
		guarded := m.guardBackups(c.Archive)
		c.Archive, c.Copies, c.IsGuest = guarded, guarded, guarded.IsGuest
		_, c.PartialListings = location.Archive.(*backup.Regional)
		m.log.Info("backups are written to "+location.description,
			"schedule", backupConfig.Schedule, "log", backupConfig.Log, "encrypted", keys.Encrypts())
		if backupConfig.Log {
			c.Log = m.node
		}
	}
	if m.Backups.Job, err = backup.New(c); err != nil {
		return errors.Join(err, location.close())
	}
	addLeaderJob(m.node, "backup", m.Stores.Restarting(func(ctx context.Context, a Roles) error {
		if a.finishing { // The new primary store has not received the last backups yet.
			<-ctx.Done()
			return nil
		}
		return m.Backups.Job.Run(ctx)
	}))
	return nil
}

// Request implements admin.Backups.
func (b *Backups) Request(ctx context.Context, by *metav1.Envelope, hold bool) (string, error) {
	if err := b.checkKey(ctx); errors.Is(err, crypt.ErrNoKey) { // The leader reports and retries other errors.
		return "", meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_BACKUP, "%s", err)
	}
	return b.Job.Request(ctx, by, hold)
}

// WatchKey reports if the identity file, which a restart or a restore would use, does not decrypt the backups.
func (b *Backups) WatchKey(ctx context.Context) error {
	return verification.WatchKey(ctx, b.Archive, b.cfg.BackupEncryption.Keys, b.clusterID)
}

// keyCheckTimeout limits how long a backup location that does not respond delays the request for a snapshot.
const keyCheckTimeout = 2 * time.Second

// checkKey returns crypt.ErrNoKey if this node cannot decrypt the newest snapshot.
func (b *Backups) checkKey(ctx context.Context) error {
	if b.Archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, keyCheckTimeout)
	defer cancel()
	return backup.CheckKey(ctx, b.Keys.Archive(b.Archive), b.clusterID())
}

// Read implements admin.Backups. The client may lack the key of an encrypted file, so the reported size and checksum are then
// those of the whole file.
func (b *Backups) Read(
	ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer,
) (*adminv1.WrittenSnapshot, error) {
	if !b.Keys.Encrypts() {
		return b.readPlain(ctx, by, hold, opened, w)
	}
	file := &summingWriter{w: w, sum: sha256.New()}
	var plain struct{ io.WriteCloser }
	written, err := b.readPlain(ctx, by, hold, func(id string) (err error) {
		if err = opened(id); err == nil { // The client needs the ID before the first byte, and Encrypt writes a header.
			plain.WriteCloser, err = b.Keys.Encrypt(file)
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

func (b *Backups) readPlain(
	ctx context.Context, by *metav1.Envelope, hold bool, opened func(string) error, w io.Writer,
) (*adminv1.WrittenSnapshot, error) {
	id, out, err := b.Job.SaveFile(ctx, by, hold, opened, w)
	if err != nil {
		return nil, err
	}
	m := out.Manifest
	return &adminv1.WrittenSnapshot{Id: id, Index: m.Index, Term: m.Term, ClusterTime: m.ClusterTime, WallTime: m.WallTime,
		Size: out.Size, Sha256: out.SHA256}, nil
}

// RestoreWarnings returns a warning for `snapshot save` if the cluster secret would be lost with the data directory and
// something depends on it. Backups contain values that are encrypted with the secret, but never the secret itself.
func (b *Backups) RestoreWarnings(ctx context.Context) []string {
	warning := b.cfg.SecretAtRisk()
	if warning == "" {
		return nil
	}
	encrypted, err := readLocal(ctx, b.ledger, (*meta.View).Sealed)
	if err == nil && len(encrypted) == 0 && b.cfg.HTTP.TLS.Mode != "issued" {
		return nil
	}
	return []string{warning}
}

// guardBackups returns an archive that changes the backup location only if the cluster is not outdated.
func (m *Member) guardBackups(archive blobs.Archive) outdated.GuardedArchive {
	if BackupsFollowLayers(m.cfg) {
		return m.pause.Archive(succession.Primary, archive)
	}
	return m.pause.Archive(succession.Backups, archive)
}

// RenewBackupCredentials switches the backup location to the credentials in c.
func (m *Member) RenewBackupCredentials(ctx context.Context, c *config.Config) error {
	return m.Stores.renewCredentials(ctx, "backup", m.Backups.bucket, c.BackupLocation())
}

// ConfigureAudit lets the audit log archive its records with the backups.
func (m *Member) ConfigureAudit(c *audit.Config) {
	// Names are unique per node, so conditional writes are not needed.
	c.Archive, c.Owns = m.Backups.decrypted(m.Backups.Archive), m.Owner.checkMayDelete
	if c.Archive == nil || !BackupsFollowLayers(m.cfg) {
		c.Inherited = m.Backups.decrypted(m.Stores.First.Archive)
	}
	c.IsGuest = m.pause.IsGuest
	if m.Stores.HasReplica() {
		c.Replicate = func(ctx context.Context, prefix string) error { return m.currentReplica().CopyAuditLog(ctx, prefix) }
	}
}
