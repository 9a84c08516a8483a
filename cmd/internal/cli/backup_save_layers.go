package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// savedDirectory is the result of `snapshot save --layers`.
type savedDirectory struct {
	ID     string       `json:"id"`
	Name   string       `json:"name"`
	State  stateSummary `json:"state"`
	Layers *layerTally  `json:"layers"`
	Pruned int64        `json:"pruned"`

	written *adminv1.WrittenSnapshot
}

// saveWithLayers writes a self-contained backup. The snapshot's open record keeps garbage collection from deleting its layers
// while they are copied.
func (a *app) saveWithLayers(ctx context.Context, opts snapshotSaveOptions) (err error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return err
	}
	a.configuredSocket = filepath.Join(c.Cluster.DataDir, config.SocketName) // the configuration may be a pipe
	keys, err := a.backupKeys(c.BackupEncryption)
	if err != nil {
		return err
	}
	if c.BackupEncryption.IdentityFile != "" && len(keys.Identities) == 0 {
		return fmt.Errorf("no key is available to read the encrypted backup: %s", keys.Advice)
	}
	if _, err := a.connect(ctx); err != nil { // fail before a directory is created
		return err
	}
	path, err := filepath.Abs(opts.file)
	if err != nil {
		return err
	}
	if err := checkOutsideStores(c.Config, path); err != nil {
		return err
	}
	dir, err := backup.LockDirectory(ctx, path)
	if err != nil {
		return fmt.Errorf("save backup: %w", err)
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	saved := &savedDirectory{}
	if err = a.fillDirectory(ctx, c.Config, dir, keys, opts, saved); err != nil {
		err = fmt.Errorf("save backup to %s: %w", path, err)
	}
	if saved.Name == "" {
		return errors.Join(err, a.discardSnapshot(ctx, saved.ID))
	}
	req := &adminv1.CompleteSnapshotRequest{Written: saved.written, Name: saved.Name}
	res, recordErr := call(ctx, a, snapshotService, snapshotClient.CompleteSnapshot, req)
	verb.Warn(a.err, res.GetWarnings())
	if recordErr != nil { // The backup does not depend on the record.
		warning := fmt.Sprintf("the backup is complete, but `pontoon backup list` will not show it as complete: %v", recordErr)
		verb.Warn(a.err, []string{warning})
	}
	return errors.Join(err, a.showSavedDirectory(saved, opts.prune))
}

// checkOutsideStores returns an error if an absolute path is in the directory of a configured store, under any of its names.
func checkOutsideStores(c *config.Config, path string) error {
	stores := []config.StorageConfig{c.Storage, c.Replica.Storage}
	for _, imported := range c.Stores {
		stores = append(stores, imported.Storage)
	}
	for _, region := range c.Regions {
		stores = append(stores, region.Storage)
	}
	for at := path; ; at = filepath.Dir(at) {
		if resolved, err := filepath.EvalSymlinks(at); err == nil {
			at = resolved
		}
		for _, s := range stores {
			if s.Driver == "filesystem" && isSameFile(at, s.Filesystem.RootDirectory) {
				message := fmt.Sprintf("%s is in the store %s, and would be lost with it: choose a directory on other storage",
					path, s.Filesystem.RootDirectory)
				return &usageError{text: message}
			}
		}
		if at == filepath.Dir(at) {
			return nil
		}
	}
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// fillDirectory downloads a snapshot, copies its layers and publishes it. It sets saved.Name once the snapshot is published.
func (a *app) fillDirectory(
	ctx context.Context, c *config.Config, dir *backup.Directory, keys crypt.Keys, opts snapshotSaveOptions, saved *savedDirectory,
) (err error) {
	state, err := a.downloadState(ctx, dir, keys, opts.hold, saved)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	saved.State = summarizeState(state.Loaded)
	v := state.View()
	defer v.Close()
	if err := dir.CheckContinues(v, keys); err != nil {
		return &exitError{exitConflict, err}
	}
	if saved.Layers, err = a.saveLayers(ctx, c, dir, v, opts); err != nil {
		return err
	}
	if saved.Name, err = dir.Publish(state.Snapshot); err != nil || !opts.prune {
		return err
	}
	if saved.Pruned, err = dir.Prune(ctx, v); err != nil {
		return fmt.Errorf("the backup was saved, but --prune failed: %w", err)
	}
	return nil
}

// downloadState writes an unfinished snapshot to dir, and loads it from there.
func (a *app) downloadState(
	ctx context.Context, dir *backup.Directory, keys crypt.Keys, hold bool, saved *savedDirectory,
) (*temporaryState, error) {
	f, err := dir.CreateSnapshot()
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // the data was synced, or the file is removed
	if saved.written, err = a.downloadSnapshot(ctx, hold, f, &saved.ID); err != nil {
		return nil, err
	}
	if err := verifySavedFile(ctx, f, saved.written); err != nil {
		return nil, fmt.Errorf("read back: %w", err)
	}
	snap, err := backup.OpenFileWithKeys(f.Name(), keys)
	if err != nil {
		return nil, err
	}
	defer func() { _ = snap.Close() }() // nothing was written
	return a.unpackTemporary(ctx, &openedSnapshot{Snapshot: snap})
}

// saveLayers copies the layers of a state from the configured stores to dir.
func (a *app) saveLayers(
	ctx context.Context, c *config.Config, dir *backup.Directory, v *meta.View, opts snapshotSaveOptions,
) (_ *layerTally, err error) {
	stores, err := storage.OpenExistingOfflineStore(ctx, c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	tally := a.newLayerTally("saving layers")
	defer tally.line.end()
	others := a.openOtherRegions(ctx, c)
	defer func() { err = errors.Join(err, others.Close()) }()
	err = stores.EachSource(ctx, v, func(name string, from backup.LayerSources) error {
		if name == config.OwnStore {
			from.Regions = &others.Layers
		}
		return dir.SaveLayers(ctx, v, name, from, opts.quick, tally.add)
	})
	if err != nil {
		return nil, fmt.Errorf("copy the layers of %s (run the command again to continue): %w", stores.Location(), err)
	}
	if tally.MissingCount > 0 && !opts.acceptMissing {
		return nil, fmt.Errorf("no backup was saved, because %d layers are missing or damaged. Check that %s is the cluster's store. "+
			"Then repair the layers, or use --accept-missing:%s", tally.MissingCount, stores.Location(), tally.missingList())
	}
	return tally, nil
}

func (a *app) showSavedDirectory(saved *savedDirectory, pruned bool) error {
	if a.wantsJSON() {
		return a.showJSON(saved)
	}
	return a.showText(func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "saved %s, %s, the state of index %d: %s\n",
			saved.ID, units.Bytes(saved.written.GetSize()), saved.State.Index, saved.Name)
		saved.Layers.write(w)
		if pruned {
			_, _ = fmt.Fprintf(w, "deleted older backups and %d layers\n", saved.Pruned)
		}
	})
}
