package producttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// replaceMarker deletes the ownership marker of the home store, and writes it again as admin/ownership.md says.
func (d *drill) replaceMarker(ctx context.Context) error {
	marker := filepath.Join(d.stores[model.HomeRegion], "_objects", "pontoon-owner.json")
	if err := os.Remove(marker); err != nil {
		return err
	}
	awaitJobs()
	if err := d.command(ctx, "gc take-ownership --yes"); err != nil {
		return err
	}
	_, err := os.Stat(marker)
	return err
}

// keepOneRegion removes and deletes all stores but the home store, whose layers are corrupted without a verification.
func (d *drill) keepOneRegion(ctx context.Context) error {
	return d.removeOtherRegions(ctx, model.HomeRegion)
}

// removeCorruptRegion is like keepOneRegion, but corrupts the store that is removed last.
func (d *drill) removeCorruptRegion(ctx context.Context) error {
	return d.removeOtherRegions(ctx, "near")
}

func (d *drill) removeOtherRegions(ctx context.Context, corrupted string) error {
	if err := d.removeAndDelete(ctx, "far"); err != nil {
		return err
	}
	before, err := d.verifyBackups(ctx)
	if err != nil {
		return err
	}
	if err := d.damage(model.Op{Name: corrupted, From: "layers", Mode: "corrupt"}); err != nil {
		return err
	}
	d.damages = nil // The removal must repair the layers, so later losses get no verification for them.
	if err := d.removeAndDelete(ctx, "near"); err != nil {
		return err
	}
	after, err := d.verifyBackups(ctx)
	for name, report := range after {
		if before[name].passed && !report.passed {
			return fmt.Errorf("the removal has damaged the backup %s: %s", name, report.text)
		}
	}
	return err
}

type backupReport struct {
	passed bool
	text   string
}

// verifyBackups runs `pontoon backup verify --deep` for each complete backup, and returns the reports by name.
func (d *drill) verifyBackups(ctx context.Context) (map[string]backupReport, error) {
	reports := map[string]backupReport{}
	res, err := d.snapshots().ListSnapshots(ctx, &adminv1.ListSnapshotsRequest{})
	for _, s := range res.GetSnapshots() {
		if s.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
			out, err := d.client.Command(ctx, "backup", "verify", s.GetName(), "--deep")
			reports[s.GetName()] = backupReport{err == nil, fmt.Sprint(out, err)}
		}
	}
	return reports, err
}

// differentCopies matches the problem of a removal that cannot tell which copy of a deleted layer is intact.
var differentCopies = regexp.MustCompile(`regions (\S+) and (\S+) have different copies of (\S+), which .*backup delete (\w+)`)

// removeAndDelete removes a region and deletes its store.
func (d *drill) removeAndDelete(ctx context.Context, region string) error {
	if err := startRegionRemoval(ctx, d.regions(), region); err != nil {
		return err
	}
	if err := d.awaitRemoval(ctx); err != nil {
		return err
	}
	return emptyDir(d.stores[region])
}

// awaitRemoval waits for the end of a removal. It follows the advice of the status for different copies.
func (d *drill) awaitRemoval(ctx context.Context) error {
	for { // The context limits the number of rounds.
		err := d.command(ctx, "region list --wait 1m")
		if err == nil {
			return nil
		}
		err = errors.Join(err, d.jobProblems(ctx))
		match := differentCopies.FindStringSubmatch(err.Error())
		if match == nil {
			return err
		}
		if err := d.resolveDifferentCopies(ctx, match[3], match[4], match[1:3]); err != nil {
			return err
		}
	}
}

// resolveDifferentCopies deletes the copy that a verification names. If only the archived log needs the layer, it expires the backups,
// and deletes the oldest if that is a held file.
func (d *drill) resolveDifferentCopies(ctx context.Context, key, oldestBackup string, regions []string) error {
	defer d.site.Set("cluster.region", model.HomeRegion)
	badCopy := regexp.MustCompile(`bad copy of ` + regexp.QuoteMeta(key) + ` in filesystem (\S+):`)
	for _, region := range regions {
		d.site.Set("cluster.region", region)
		reports, err := d.verifyBackups(ctx)
		if err != nil {
			return err
		}
		for _, report := range reports {
			if store := badCopy.FindStringSubmatch(report.text); store != nil {
				return os.Remove(filepath.Join(store[1], key))
			}
		}
	}
	if _, err := expireBackups(ctx, d.call); err != nil {
		return err
	}
	held, err := d.backupFiles(ctx)
	if err != nil {
		return err
	}
	for name, id := range held {
		if id == oldestBackup && name != d.keptFile {
			return errors.Join(d.command(ctx, "backup delete "+id), d.command(ctx, "gc run --wait"))
		}
	}
	return d.command(ctx, "gc run --wait")
}

// keepIntactBackups is keepOneRegion with corrupted snapshots too. The remaining store must get the intact copies.
func (d *drill) keepIntactBackups(ctx context.Context) error {
	if err := errors.Join(d.command(ctx, "backup save"), d.command(ctx, "backup save")); err != nil {
		return err
	}
	time.Sleep(repairTime)
	home := d.stores[model.HomeRegion]
	intact, err := snapshotFiles(home)
	if err := errors.Join(err, d.damage(model.Op{Name: model.HomeRegion, From: "snapshots", Mode: "corrupt"})); err != nil {
		return err
	}
	damaged, err := snapshotFiles(home)
	if err := errors.Join(err, d.keepOneRegion(ctx)); err != nil {
		return err
	}
	kept, err := snapshotFiles(home)
	for _, file := range missingFrom(intact, damaged) {
		if slices.Contains(kept, file) {
			return fmt.Errorf("the last store keeps the corrupt file %s", file)
		}
	}
	return err
}

// replaceAllMarkers adds the regions, and replaces both markers of the home store. It runs before the drill pushes an image.
func (d *drill) replaceAllMarkers(ctx context.Context) error {
	if _, err := d.executors["add-regions"](ctx, d.call); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(d.stores[model.HomeRegion], "_objects", "pontoon-region.json")); err != nil {
		return err
	}
	return d.replaceMarker(ctx)
}
