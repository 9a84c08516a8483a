package producttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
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
	remove := func(region string) error {
		err := errors.Join(d.command(ctx, "region remove --yes "+region), d.command(ctx, "region list --wait 5m"))
		if err != nil {
			return err
		}
		return emptyDir(d.stores[region])
	}
	if err := remove("far"); err != nil {
		return err
	}
	if err := d.damage(model.Op{Name: model.HomeRegion, From: "layers", Mode: "corrupt"}); err != nil {
		return err
	}
	d.damages = nil // The removal must repair the layers, so later losses get no verification for them.
	return remove("near")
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
