package cli

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkStoreMayBeFilled returns the owner of the store. It fails if that is a cluster other than the backed-up one, whose system
// row is s, or a predecessor.
func checkStoreMayBeFilled(ctx context.Context, store *storage.OfflineStore, s *metav1.System) (string, error) {
	id, _, err := store.OwnerMark(slog.New(slog.DiscardHandler)).Owner(ctx)
	if err != nil || id == "" || meta.InLineage(s, id) {
		return id, err
	}
	err = fmt.Errorf("nothing was restored: %s belongs to cluster %s. Configure an empty bucket or directory. If that cluster "+
		"is an earlier restore that you have discarded, delete its ownership marker %s instead", store.Location(), id, owner.MarkName)
	return id, &exitError{exitConflict, err}
}

// restoreLayers fills the store from a self-contained backup. Unless acceptMissing is set, it fails if a needed layer is missing or
// damaged.
func (a *app) restoreLayers(
	ctx context.Context, dir *backup.Directory, into *cluster.Restoration, store *storage.OfflineStore, acceptMissing bool,
) (*layerTally, error) {
	v := into.View()
	defer v.Close()
	tally := a.newLayerTally("restoring layers")
	defer tally.line.end()
	record := func(commands ...*metav1.Command) error { return into.Record(time.Now(), commands...) }
	if err := dir.RestoreLayers(ctx, v, config.OwnStore, store.Own(), record, tally.add); err != nil {
		return nil, fmt.Errorf("copy the layers to %s (run the command again to continue): %w", store.Location(), err)
	}
	if tally.MissingCount > 0 && !acceptMissing {
		err := fmt.Errorf("the restore did not finish, because %d layers are missing or damaged in the backup. "+
			"Restore from another copy, or use --accept-missing to mark them as lost:%s", tally.MissingCount, tally.missingList())
		return nil, &exitError{exitConflict, err}
	}
	return tally, nil
}

// claimFilledStore gives a store without an owner to the restored cluster, and reports whether it did. It runs after the restore has
// finished, so that an interrupted restore leaves no marker that would reject the next attempt.
func (a *app) claimFilledStore(ctx context.Context, store *storage.OfflineStore, s *metav1.System) bool {
	claimed, err := store.OwnerMark(slog.New(slog.DiscardHandler)).ClaimRestored(ctx, s)
	if err != nil {
		verb.Warn(a.err, []string{fmt.Sprintf("%v: once the node runs, `pontoon gc status` shows what to do", err)})
	}
	return claimed
}
