package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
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
