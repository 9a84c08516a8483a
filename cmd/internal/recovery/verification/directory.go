package verification

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// markerFile is an empty file that distinguishes the verified backup directory from its mount point, to which a node can also write
// complete backups.
const markerFile = ".pontoon-verified"

// markDirectory creates the marker, once for each setup.
func (a *attempt) markDirectory() error {
	if a.site.Directory == "" || a.result.Marked {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(a.site.Directory, markerFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("mark backup.directory as verified: %w", err)
	}
	a.result.Marked = true
	return nil
}

// checkDirectory returns an error if the marker has vanished.
func (a *attempt) checkDirectory() error {
	if a.site.Directory == "" || !a.result.Marked {
		return nil
	}
	path := filepath.Join(a.site.Directory, markerFile)
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("backup.directory is not the directory that was verified: mount the same volume on every node. "+
			"Only if the volume was replaced or emptied, run `touch %q`", path)
	}
	return err
}

// directoryInterval is how often a node lists its backup directory, and cacheTime is how long NFS may hide a new file from it.
const directoryInterval, cacheTime = 5 * time.Second, time.Minute

// WatchDirectory is a job of every node. It reports if the node's backup directory lacks the latest backup, which means that the
// leader writes to a directory of its own.
func WatchDirectory(ctx context.Context, ledger meta.Ledger, directory blobs.Archive) error {
	cfg := Config{Ledger: ledger}
	for found := false; pace.Wait(ctx, directoryInterval); {
		f, err := cfg.readFacts(ctx)
		if err != nil || f.latest == nil { // Health checks report an unreadable state.
			health.Schedule(ctx, time.Time{}, time.Now().Add(directoryInterval))
			continue
		}
		err = findBackup(ctx, directory, f.latest.GetName())
		if found && time.Since(time.Unix(0, f.latest.GetCompleted().GetWallTime())) < cacheTime {
			err = nil
		}
		found = err == nil
		health.Done(ctx, err, time.Now().Add(directoryInterval))
	}
	return nil
}

// WatchLocation is WatchDirectory for a bucket or a layer store, where a missing backup means that the nodes' settings differ. It
// stops listing once it has found the latest backup, and leaves errors to the jobs that write there.
func WatchLocation(ctx context.Context, ledger meta.Ledger, archive blobs.Archive, isBucket bool) error {
	cfg := Config{Ledger: ledger}
	health.Schedule(ctx, time.Time{}, time.Time{})
	for found := ""; pace.Wait(ctx, directoryInterval); {
		f, err := cfg.readFacts(ctx)
		mayBeHidden := !isBucket && time.Since(time.Unix(0, f.latest.GetCompleted().GetWallTime())) < cacheTime
		if err != nil || f.latest == nil || f.latest.GetName() == found {
			continue
		}
		err = findBackup(ctx, archive, f.latest.GetName())
		if err == nil {
			found = f.latest.GetName()
		} else if mayBeHidden || f.paused || !errors.Is(err, errNotShared) {
			err = nil
		}
		health.Done(ctx, err, time.Time{})
	}
	return nil
}

var errNotShared = errors.New("the backup location of this node lacks the latest backup")

func findBackup(ctx context.Context, directory blobs.Archive, name string) error {
	for _, err := range directory.List(ctx, name, "") {
		return err
	}
	return health.Identify(errNotShared, jobs.NotShared, jobs.Backups)
}
