package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// snapshotSaveOptions holds the argument and flags of `snapshot save`.
type snapshotSaveOptions struct {
	file         string
	hold, noWait bool
	// layers makes file a self-contained backup. The other flags apply only to that.
	layers, quick, prune, acceptMissing bool
}

func newBackupSave(a *app) *cobra.Command {
	var opts snapshotSaveOptions
	cmd := &cobra.Command{
		Use: "save [FILE | DIR --layers]", Short: "Save a backup to the backup location, to a file, or with its layers to a directory",
		Long: "Save a backup of the cluster's metadata, including every acknowledged write. Without --layers, the layers\n" +
			"remain in the object store, which keeps the layers that a backup needs.\n\n" +
			"Without FILE, the leader writes the backup to the backup location (the backup section of the configuration) and\n" +
			"verifies it, and the command waits for the result. With FILE, the backup is written to this machine. The file\n" +
			"gets its final name only after it is verified.\n\n" +
			"With DIR and --layers, the command also copies every layer from the configured stores to DIR and verifies its\n" +
			"digest. A restore from DIR needs no store of this cluster. When repeated, also after an interruption, the command\n" +
			"copies only the layers that DIR lacks or that are damaged there. The backup appears in DIR after its last layer.\n" +
			"Run it on a host with a node's configuration.\n\n" +
			"If the node has backup.encryption, the backup is encrypted. Layers are not.\n\n" +
			"A backup protects its layers according to backup.keep and backup.keepfor. For a file, only backup.keepfor\n" +
			"applies. With --hold, it protects them until you run `pontoon backup delete`.",
		Example: "  pontoon backup save\n" +
			"  pontoon backup save before-upgrade.tar --hold\n" +
			"  pontoon backup save /mnt/backup --layers --prune",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || (opts.noWait && len(args) == 1) {
				return usageErrorf(cmd, "expected at most one file, and none with --no-wait")
			}
			if opts.layers && (len(args) == 0 || args[0] == "") {
				return usageErrorf(cmd, "--layers needs a directory")
			}
			if !opts.layers && (opts.quick || opts.prune || opts.acceptMissing || len(a.decryption.files) > 0) {
				return usageErrorf(cmd, "--quick, --prune, --accept-missing and --identity need --layers")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if opts.layers {
				opts.file = args[0]
				return a.saveWithLayers(cmd.Context(), opts)
			}
			if _, err := a.connect(cmd.Context()); err != nil { // fail before a file is created
				return err
			}
			if len(args) == 0 {
				return a.saveToBackupLocation(cmd.Context(), opts)
			}
			opts.file = args[0]
			return a.saveToFile(cmd.Context(), opts)
		},
	}
	cmd.Flags().BoolVar(&opts.hold, "hold", false, "keep the backup and its layers until you delete the backup")
	cmd.Flags().BoolVar(&opts.noWait, "no-wait", false, "request the backup from the leader without waiting for it")
	cmd.Flags().BoolVar(&opts.layers, "layers", false, "write a self-contained backup to DIR: the metadata and all its layers")
	cmd.Flags().BoolVar(&opts.quick, "quick", false, "with --layers, check only the size of layers that DIR already has, not their digest")
	cmd.Flags().BoolVar(&opts.prune, "prune", false, "with --layers, delete older backups in DIR, and the layers that only they need")
	cmd.Flags().BoolVar(&opts.acceptMissing, "accept-missing", false,
		"with --layers, save the backup even if layers are missing or damaged in the store")
	a.addIdentityFlag(cmd)
	return cmd
}

// saveToBackupLocation asks the leader to save a snapshot and, without --no-wait, waits for it.
func (a *app) saveToBackupLocation(ctx context.Context, opts snapshotSaveOptions) error {
	line := a.startProgress()
	var last *adminv1.Snapshot
	var warnings []string
	req := &adminv1.SaveSnapshotRequest{Hold: opts.hold, NoWait: opts.noWait}
	untimed := snapshotService.withTimeout(noTimeout)
	err := stream(ctx, a, untimed, snapshotClient.SaveSnapshot, req, func(m *adminv1.SaveSnapshotResponse) error {
		last, warnings = m.GetSnapshot(), m.GetWarnings()
		line.show(fmt.Sprintf("backup %s: %s", last.GetId(), words.BackupState(last.GetState())))
		return nil
	})
	line.end()
	if err != nil {
		return err
	}
	verb.Warn(a.err, warnings)
	return a.show(last, func(w io.Writer) {
		if last.GetState() != metav1.BackupState_BACKUP_STATE_COMPLETE {
			_, _ = fmt.Fprintf(w, "requested backup %s\n", last.GetId())
			return
		}
		_, _ = fmt.Fprintf(w, "saved %s, %s, the state of index %d: %s\n",
			last.GetId(), units.Bytes(last.GetSize()), last.GetIndex(), last.GetName())
	})
}

// saveToFile downloads a snapshot to a temporary file, verifies the file, gives it its final name, and records it as
// complete.
func (a *app) saveToFile(ctx context.Context, opts snapshotSaveOptions) (err error) {
	path, err := filepath.Abs(opts.file)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(path); err == nil {
		return &exitError{exitConflict, fmt.Errorf("%s already exists: choose another file name", path)}
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fmt.Errorf("save backup: %w", err)
	}
	id := ""
	defer func() {
		_ = f.Close() // the data was synced, or the file is removed
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()), a.discardSnapshot(ctx, id))
		}
	}()
	written, err := a.downloadSnapshot(ctx, opts.hold, f, &id)
	if err != nil {
		return fmt.Errorf("save backup to %s: %w", path, err)
	}
	if err := verifySavedFile(ctx, f, written); err != nil {
		return fmt.Errorf("save backup to %s: read back: %w", path, err)
	}
	// Unlike a rename, a link never replaces a file that was created in the meantime.
	if err := os.Link(f.Name(), path); err != nil {
		return fmt.Errorf("save backup: %w", err)
	}
	req := &adminv1.CompleteSnapshotRequest{Written: written, Name: path}
	res, err := call(ctx, a, snapshotService, snapshotClient.CompleteSnapshot, req)
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	if err := errors.Join(os.Remove(f.Name()), disk.SyncFolder(filepath.Dir(path))); err != nil {
		return fmt.Errorf("save backup: %w", err)
	}
	verb.Warn(a.err, res.GetWarnings())
	saved := res.GetSnapshot()
	return a.show(saved, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "saved %s, %s, the state of index %d: %s\n",
			saved.GetId(), units.Bytes(saved.GetSize()), saved.GetIndex(), path)
	})
}

// downloadSnapshot writes a snapshot to f and syncs it. It sets *id as soon as the ID is known.
func (a *app) downloadSnapshot(ctx context.Context, hold bool, f *os.File, id *string) (*adminv1.WrittenSnapshot, error) {
	line := a.startProgress()
	defer line.end()
	var written *adminv1.WrittenSnapshot
	var total int64
	req := &adminv1.ReadSnapshotRequest{Hold: hold}
	// If the stream ends early, the node discards the snapshot.
	untimed := snapshotService.withTimeout(noTimeout)
	err := stream(ctx, a, untimed, snapshotClient.ReadSnapshot, req, func(m *adminv1.ReadSnapshotResponse) error {
		if m.GetId() != "" {
			*id = m.GetId()
		}
		n, err := f.Write(m.GetData())
		if err != nil {
			return err
		}
		total += int64(n)
		line.show(fmt.Sprintf("backup %s: %s", *id, units.Bytes(total)))
		written = m.GetWritten()
		return nil
	})
	if err != nil {
		return nil, err
	}
	if written == nil {
		return nil, errors.New("the node ended the transfer before the backup was complete")
	}
	return written, f.Sync()
}

// errFileDiffers reports that a saved file does not have the checksum that the node reported.
var errFileDiffers = errors.New("the file differs from the backup that the node sent")

// verifySavedFile verifies the file and compares its checksum with the one that the node reported. For an encrypted file, that is
// the checksum of the whole file, so no key is needed.
func verifySavedFile(ctx context.Context, f *os.File, w *adminv1.WrittenSnapshot) error {
	if crypt.IsEncrypted(f) {
		sum := sha256.New()
		err := blobs.CopyExactly(ctx, sum, io.NewSectionReader(f, 0, math.MaxInt64), w.GetSize())
		if err == nil && string(sum.Sum(nil)) != string(w.GetSha256()) {
			err = errFileDiffers
		}
		return err
	}
	s, err := backup.OpenFile(f.Name())
	if err != nil {
		return err
	}
	err = s.Verify(ctx, nil)
	if err == nil && string(s.SHA256()) != string(w.GetSha256()) {
		err = errFileDiffers
	}
	return errors.Join(err, s.Close())
}

// discardSnapshot deletes a snapshot that could not be saved. The node also does this when it notices the failure.
func (a *app) discardSnapshot(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	req := &adminv1.RetireSnapshotRequest{Id: id, Release: true}
	_, err := call(context.WithoutCancel(ctx), a, snapshotService, snapshotClient.RetireSnapshot, req)
	if err != nil && exitCode(err) != exitNotFound {
		return fmt.Errorf("discard backup %s (to retry, run `pontoon backup delete %s`): %w", id, id, err)
	}
	return nil
}
