package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openOtherRegions opens the stores of the other regions, and warns of those that do not respond.
func (a *app) openOtherRegions(ctx context.Context, c *config.Config) *storage.OfflineRegions {
	others := storage.OpenOtherRegions(ctx, c)
	verb.Warn(a.err, others.Warnings)
	return others
}

// restoreFromRegions checks every layer in the store, and copies the missing ones from the other regions. Unless acceptMissing is
// set, it fails if no store has a needed layer.
func (a *app) restoreFromRegions(
	ctx context.Context, c *config.Config, into *cluster.Restoration, store *storage.OfflineStore, result *restoredSnapshot,
	acceptMissing bool,
) (err error) {
	if _, err := checkStoreMayBeFilled(ctx, store, result.System); err != nil && !acceptMissing {
		return err
	}
	others := a.openOtherRegions(ctx, c)
	defer func() { err = errors.Join(err, others.Close()) }()
	v := into.View()
	defer v.Close()
	tally := a.newLayerTally("checking layers")
	defer tally.line.end()
	record := func(commands ...*metav1.Command) error { return into.Record(time.Now(), commands...) }
	if err := others.Layers.RestoreLayers(ctx, v, config.OwnStore, store.Own(), record, tally.add); err != nil {
		return fmt.Errorf("copy layers from other regions to %s (run the command again to continue): %w", store.Location(), err)
	}
	result.filled, result.checkReason = tally, ""
	if err := a.markMissingLayers(ctx, into, store, result); err != nil { // in the stores that were imported in place
		return err
	}
	for _, l := range result.missing {
		tally.add(backup.LayerResult{Layer: l})
	}
	result.missing = nil
	if tally.MissingCount > 0 && !acceptMissing {
		err := fmt.Errorf("the restore did not finish, because %d layers are in none of the available stores. List the stores of all "+
			"surviving regions under regions, or use --accept-missing to mark the layers as lost:%s",
			tally.MissingCount, tally.missingList())
		return &exitError{exitConflict, err}
	}
	return nil
}
