package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cleanupTimeout limits retiring a snapshot that could not be written, which continues after the caller's context is
// canceled.
const cleanupTimeout = 5 * time.Second

// Request requests a snapshot in the archive and returns its ID. It creates an open backup record, for which the leader
// then writes the snapshot. It works on any node.
func (k *Keeper) Request(ctx context.Context, by *metav1.Envelope, hold bool) (id string, err error) {
	if k.cfg.Archive == nil {
		return "", meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_BACKUP,
			"no backup storage is configured: "+
				"set backup.enabled and backup.directory, backup.s3, backup.azure or backup.gcs, or specify a file")
	}
	id = NewID()
	if err := k.proposeAs(ctx, by, openBackup(id, PlaceArchive, hold)); err != nil {
		return "", fmt.Errorf("open backup: %w", err)
	}
	return id, nil
}

// SaveFile writes a snapshot file to w that includes every write acknowledged before the call. It first opens a backup
// record, which protects the snapshot's layers from garbage collection, and passes its ID to opened before writing the
// first byte. The caller proposes CompleteBackup once the file is safely stored. On an error, the backup is retired.
// SaveFile works on any node.
func (k *Keeper) SaveFile(
	ctx context.Context, by *metav1.Envelope, hold bool, opened func(id string) error, w io.Writer,
) (id string, out *Written, err error) {
	id = NewID()
	if err := k.proposeAs(ctx, by, openBackup(id, PlaceFile, hold)); err != nil {
		return "", nil, fmt.Errorf("open backup: %w", err)
	}
	if err = opened(id); err == nil {
		err = k.view(ctx, func(v *meta.View) (err error) {
			slow := newThrottle(k.cfg.Ledger)
			out, err = WriteFile(ctx, v, k.cfg.Release, w, func(int64) { slow.step(ctx) })
			return err
		})
	}
	if err != nil {
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return id, nil, errors.Join(err, k.retire(cleanupCtx, by, id))
	}
	return id, out, nil
}

// retire retires the record of a snapshot file that could not be written.
func (k *Keeper) retire(ctx context.Context, by *metav1.Envelope, id string) error {
	if err := k.proposeAs(ctx, by, retireBackup(id, true)); err != nil {
		return fmt.Errorf("expire backup %s: %w", id, err)
	}
	return nil
}
