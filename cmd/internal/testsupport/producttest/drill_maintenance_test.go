package producttest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const maintained model.Invariant = "maintenance of the stores has its documented effect, and keeps all images"

// maintain follows a procedure of the manual. The losses that follow test the stores that it leaves.
func (d *drill) maintain(ctx context.Context, mode string) error {
	procedures := map[string]func(context.Context) error{
		"cancel-scrub": d.cancelScrub, "swap-stores": d.swapStores, "approve-deletions": d.approveDeletions,
		"replace-marker": d.replaceMarker, "keep-one-region": d.keepOneRegion, "keep-intact-backups": d.keepIntactBackups,
		"jump-clock": d.jumpClock, "remove-corrupt-region": d.removeCorruptRegion,
	}
	if mode == "jump-clock" { // The jump exceeds the timeout of a step.
		ctx = context.WithoutCancel(ctx)
	}
	err := procedures[mode](ctx)
	if err == nil {
		err = d.checkContent(ctx)
	}
	if err != nil {
		return &model.Violation{Invariant: maintained, Op: model.Op{Kind: mode}, Detail: err.Error()}
	}
	d.inflicted[mode]++
	d.complete = false
	return nil
}

// restartWith restarts the site with changed settings.
func (d *drill) restartWith(ctx context.Context, settings map[string]string) error {
	for key, value := range settings {
		d.site.Set(key, value)
	}
	return d.site.Restart(ctx)
}

// swapStores follows admin/move-storage.md. A node rejects exchanged sections unless the stores were swapped.
func (d *drill) swapStores(ctx context.Context) error {
	before, err := d.getStorage(ctx)
	if err != nil {
		return err
	}
	if err := d.command(ctx, "storage swap --yes"); err != nil {
		return err
	}
	after, err := d.getStorage(ctx)
	if err != nil {
		return err
	}
	if after.GetPrimary() != before.GetReplica().GetLocation() || after.GetReplica().GetLocation() != before.GetPrimary() {
		return fmt.Errorf("the roles are not exchanged: %v", after)
	}
	if err := errors.Join(d.command(ctx, "storage status --wait 5m"), d.command(ctx, "gc verify"), d.checkContent(ctx)); err != nil {
		return err
	}
	primary, replica := d.stores[model.ReplicaStore], d.stores[model.HomeRegion]
	d.stores[model.HomeRegion], d.stores[model.ReplicaStore] = primary, replica
	return d.restartWith(ctx, map[string]string{"storage.filesystem.rootdirectory": primary, "replica.filesystem.rootdirectory": replica})
}

func (d *drill) getStorage(ctx context.Context) (*adminv1.GetStorageResponse, error) {
	return site.API(d.client, adminv1connect.NewStorageServiceClient).GetStorage(ctx, &adminv1.GetStorageRequest{})
}

// cancelScrub follows admin/scrub.md. It cancels a pass that would take minutes, and the pass that waits for it.
func (d *drill) cancelScrub(ctx context.Context) error {
	if err := d.uploadBulk(ctx); err != nil {
		return err
	}
	if err := d.restartWith(ctx, map[string]string{"scrub.bandwidth": "1KiB"}); err != nil {
		return err
	}
	for _, step := range []struct {
		command string
		runs    bool
	}{{"storage scrub", true}, {"storage scrub", true}, {"storage scrub --cancel", false}} {
		if err := d.command(ctx, step.command); err != nil {
			return err
		}
		time.Sleep(5 * time.Second)
		status, err := d.getStorage(ctx)
		if err != nil {
			return err
		}
		if status.GetScrub().GetRunning().GetRequested() != step.runs {
			return fmt.Errorf("after pontoon %s, the status is %v", step.command, status.GetScrub())
		}
	}
	return d.restartWith(ctx, map[string]string{"scrub.bandwidth": "64MiB"})
}

// bulkLayers is more than the replica deletes without an approval.
const bulkLayers = 11

func bulkName(i int) string { return fmt.Sprint("bulk", i) }

// uploadBulk uploads layers that no manifest needs. Each has its own project, because the run may have left a default quota.
func (d *drill) uploadBulk(ctx context.Context) error {
	for i := range bulkLayers {
		op := model.Op{Kind: "upload", User: model.Operator, Repo: bulkName(i) + "/app", Name: bulkName(i)}
		_, err := d.send(ctx, op)
		if outcomeOf(err) == model.Refused { // The freezes of a run end within this time.
			time.Sleep(2*time.Minute + time.Second) // After exactly two minutes, the server closes the idle connection.
			_, err = d.send(ctx, op)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
	}
	return nil
}

// awaitBulk returns an error unless a store soon has the given number of the layers of uploadBulk.
func (d *drill) awaitBulk(store string, want int) error {
	var got int
	met, err := poll(func() (bool, error) {
		files, err := layerFiles(d.stores[store])
		maps.DeleteFunc(files, func(name string, _ []string) bool { return !strings.HasPrefix(name, "bulk") })
		got = len(files)
		return got == want, err
	})
	if err == nil && !met {
		return fmt.Errorf("the store %s has %d of the unused layers, want %d", store, got, want)
	}
	return err
}

// freeBulk follows runbooks/space.md. Backups must keep the unused layers in the primary store until they are deleted or expired.
func (d *drill) freeBulk(ctx context.Context) error {
	for _, delay := range []time.Duration{model.GCGrace, model.GCDelay} {
		time.Sleep(delay * 3 / 2)
		if err := d.command(ctx, "gc run --wait"); err != nil {
			return err
		}
	}
	if err := d.awaitBulk(model.HomeRegion, bulkLayers); err != nil {
		return err
	}
	ids, err := d.backupFiles(ctx)
	for _, id := range ids {
		err = errors.Join(err, d.command(ctx, "backup delete "+id))
	}
	if err != nil {
		return err
	}
	if _, err := expireBackups(ctx, d.call); err != nil {
		return err
	}
	if err := d.command(ctx, "gc run --wait"); err != nil {
		return err
	}
	return d.awaitBulk(model.HomeRegion, 0)
}

// approveDeletions follows admin/replica.md. The replica must keep many expired layers until their deletion is approved.
func (d *drill) approveDeletions(ctx context.Context) error {
	if err := d.uploadBulk(ctx); err != nil {
		return err
	}
	if err := d.freeBulk(ctx); err != nil {
		return err
	}
	if err := d.dateReplica(ctx); err != nil {
		return err
	}
	if err := d.restartWith(ctx, map[string]string{"replica.keepfor": "10s"}); err != nil {
		return err
	}
	held, err := poll(func() (bool, error) {
		status, err := d.getStorage(ctx)
		return status.GetReplica().GetHeld().GetLayers() >= bulkLayers, err
	})
	if !held {
		return errors.Join(errors.New("no deletion waits for an approval"), err)
	}
	if err := d.awaitBulk(model.ReplicaStore, bulkLayers); err != nil {
		return err
	}
	if err := d.command(ctx, "storage approve-deletions --yes"); err != nil {
		return err
	}
	if err := d.awaitBulk(model.ReplicaStore, 0); err != nil {
		return err
	}
	return d.restartWith(ctx, map[string]string{"replica.keepfor": "720h"})
}

// dateReplica stops the site, and gives the files of the replica the simulated time. With the real time, they would never expire.
func (d *drill) dateReplica(ctx context.Context) error {
	if err := errors.Join(d.command(ctx, "storage status --wait 5m"), d.site.Stop()); err != nil {
		return err
	}
	return filepath.WalkDir(d.stores[model.ReplicaStore], func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chtimes(path, time.Now(), time.Now())
	})
}
