package producttest

import (
	"context"
	"errors"
	"os"
	"path/filepath"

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
