package producttest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

// jumpClock starts the site with a wall clock beyond replica.keepfor. No cluster time has passed, so the replica must keep its backups.
func (d *drill) jumpClock(ctx context.Context) error {
	const jump = 40 * 24 * time.Hour
	if _, err := expireBackups(ctx, d.call); err != nil {
		return err
	}
	if err := errors.Join(d.command(ctx, "backup save"), d.dateReplica(ctx)); err != nil {
		return err
	}
	before, err := snapshotFiles(d.stores[model.ReplicaStore])
	time.Sleep(jump)
	if err := errors.Join(err, d.site.Start(ctx)); err != nil {
		return err
	}
	time.Sleep(repairTime)
	after, err := snapshotFiles(d.stores[model.ReplicaStore])
	if lost := missingFrom(after, before); err == nil && len(lost) > 0 {
		return fmt.Errorf("the replica has deleted %q", lost)
	}
	return err
}

// snapshotFiles lists the files of the snapshots in a store, as NAME@DIGEST.
func snapshotFiles(dir string) (files []string, _ error) {
	synctest.Wait()
	store := os.DirFS(dir)
	err := fs.WalkDir(store, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(store, name)
		if isSelected("snapshots", name, content) {
			files = append(files, name+"@"+blobDigest(content))
		}
		return err
	})
	return files, err
}
