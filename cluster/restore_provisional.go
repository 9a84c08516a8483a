package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/trust"
)

// errJoinInstead ends the first start on a provisional restore, if the join addresses have another cluster.
var errJoinInstead = errors.New("the nodes in cluster.join belong to another cluster")

// RestoreSource records how far the backups reached before a restore read them.
type RestoreSource struct {
	// ClusterID is the cluster whose backup was restored.
	ClusterID string `json:"cluster_id"`
	// Positions holds named numbers that increase when the stores record a newer state. A missing name counts as 0.
	Positions map[string]uint64 `json:"positions"`
}

// checkRestoreSource discards a provisional restore if the stores have recorded a newer state since, because unreachable members may
// have continued while this node waited. It leaves an unfinished restore, so that the node cannot start empty.
func (c *peerCheck) checkRestoreSource(ctx context.Context) error {
	before := c.dir.currentIdentity().Source
	if before == nil || c.cfg.ReadSource == nil {
		return ctx.Err()
	}
	now, err := c.cfg.ReadSource(ctx, before.ClusterID)
	if err != nil {
		return fmt.Errorf("compare the restored state with the backups: %w", err)
	}
	for name, position := range now.Positions {
		if position <= before.Positions[name] {
			continue
		}
		_, err := c.dir.updateIdentity(func(i *identity) bool {
			*i = identity{Format: i.Format, NodeID: i.NodeID, Restoring: true}
			return true
		})
		return errors.Join(fmt.Errorf("the restored state was discarded, because the stores now record a newer state (%s): "+
			"run the start script again. To copy a cluster that still runs, use `pontoon backup restore latest`", name), err)
	}
	return ctx.Err()
}

// Discover returns the ID of a cluster that has a running node at cfg.Join, or "". It needs no data directory and no listener,
// and does not affect the nodes.
func Discover(ctx context.Context, cfg Config) (string, error) {
	cfg.setDefaults()
	keys, err := trust.New(cfg.Secrets, randomID(), nil)
	if err != nil {
		return "", err
	}
	visitor := gossip.Config{Label: cfg.ClusterName, Keys: keys.GossipKeys(), IsNodeID: trust.IsNodeID, Log: cfg.Log}
	for _, response := range gossip.Ask(ctx, visitor, cfg.Join) {
		var report peerReport
		if json.Unmarshal(response.Report, &report) != nil { // The node has an earlier release.
			report.ClusterID = response.Peer.ClusterID
		}
		if report.ClusterID != "" {
			return report.ClusterID, nil
		}
	}
	return "", ctx.Err()
}

// moveRestoreAside turns the node of a provisional restore into a new node, and returns the folder that has the restored state.
// The node keeps its ID, because Raft has never run with it. A crash leaves an unfinished restore.
func moveRestoreAside(dataDir string) (folder string, err error) {
	r := &Restoration{}
	if r.dir, err = openDirectory(dataDir); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	restored := r.dir.currentIdentity()
	if !restored.Provisional {
		return "", fmt.Errorf("another process has started a node in %s", dataDir)
	}
	store, err := os.ReadFile(filepath.Join(dataDir, state.PointerFile))
	if err != nil {
		return "", err
	}
	_, err = r.dir.updateIdentity(func(i *identity) bool {
		*i = identity{Format: i.Format, NodeID: i.NodeID, Restoring: true}
		return true
	})
	if err != nil {
		return "", err
	}
	folder = filepath.Join(dataDir, "unused-restore-"+restored.ClusterID)
	if err := os.Rename(filepath.Join(dataDir, strings.TrimSpace(string(store))), folder); err != nil {
		return "", err
	}
	return folder, r.discard()
}
