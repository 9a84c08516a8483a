package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// reasonToSkipRestore implements --if-empty. It returns "" if the host needs a restore.
func reasonToSkipRestore(ctx context.Context, c *config.Config) (string, error) {
	found := cluster.HasState(c.Cluster.DataDir)
	if errors.Is(found, cluster.ErrHasState) && !errors.Is(found, cluster.ErrUnclaimed) {
		return found.Error(), nil
	}
	running, err := discoverCluster(ctx, c)
	if err != nil {
		return "", err
	}
	if running == "" {
		if err := cluster.DiscardUnjoined(c.Cluster.DataDir); err != nil {
			return "", &exitError{exitConflict, err}
		}
		return "", nil
	}
	if err := cluster.DiscardRestoration(c.Cluster.DataDir); err != nil {
		return "", err
	}
	return fmt.Sprintf("cluster %s runs at cluster.join, and `pontoon serve` will join it", running), nil
}

// discoverCluster returns the ID of a cluster that runs at cluster.join, or "".
func discoverCluster(ctx context.Context, c *config.Config) (string, error) {
	if c.Cluster.Alone() {
		return "", nil
	}
	secrets, _, err := cluster.ReadSecretFile(c.SecretPath())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", nil // Only the service may have the secret. The node asks its peers again when it starts.
	}
	if err != nil {
		return "", err
	}
	return cluster.Discover(ctx, c.ForCluster(secrets, nil, slog.New(slog.DiscardHandler)))
}

// readRestoreSource returns what the node compares with the stores after it has waited for the other hosts. It returns nil if the node
// does not wait, or if the operator has chosen another source. Call it before loading the backup, because the cluster may still run.
func readRestoreSource(ctx context.Context, c *config.Config, opts snapshotRestoreOptions, id string) (*cluster.RestoreSource, error) {
	if !opts.ifEmpty || c.Cluster.Alone() || opts.src != latestSource || opts.fromReplica {
		return nil, nil
	}
	return storage.ReadRestoreSource(ctx, c, id)
}

// checkNotADrill stops a start script from choosing a restored cluster that was never resumed, if its source has later changes.
func checkNotADrill(ctx context.Context, opts snapshotRestoreOptions, from *openedSnapshot, system *metav1.System) error {
	origin, source := system.GetRestored(), from.source
	named := opts.cluster != "" || source.file != "" || source.selector.ClusterID != "" || source.selector.Name != ""
	if !opts.unattended || named || !origin.GetPaused() {
		return nil
	}
	point := backup.Position{Incarnation: origin.GetIncarnation(), Index: origin.GetIndex()}
	last, err := backup.LastPosition(ctx, source.archive, origin.GetClusterId(), point)
	if err != nil || last.Compare(point) <= 0 || source.storeOwner(ctx) == system.GetClusterId() {
		return err
	}
	return fmt.Errorf("cluster %s ran last, but may be a drill: it lacks later changes of cluster %s. Choose one of them with --cluster",
		system.GetClusterId(), origin.GetClusterId())
}

// showRestoreSkipped reports that --if-empty found a node or a cluster.
func (a *app) showRestoreSkipped(reason string) error {
	if a.wantsJSON() {
		return a.showJSON(struct {
			Restored bool   `json:"restored"`
			Why      string `json:"why"`
		}{false, reason})
	}
	_, err := fmt.Fprintf(a.out, "nothing was restored: %s\n", reason)
	return err
}
