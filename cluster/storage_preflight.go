package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
)

// ExamineDirectory returns the error that a start would report for the identity in a data directory. If clusterID is set,
// it also rejects a directory of another cluster. It takes no lock and creates nothing, so the node may be running. It
// does not check the state or the log.
func ExamineDirectory(path, clusterID string) error {
	d := &directory{path: path, peers: map[string]address{}}
	named, err := disk.HasContent(filepath.Join(path, "node.json"))
	if err != nil {
		return fmt.Errorf("read identity: %w", err)
	}
	log, err := disk.HasContent(filepath.Join(path, logFile))
	if err != nil {
		return fmt.Errorf("check for the Raft log: %w", err)
	}
	if !named && !log {
		return nil // a new node, for which load would create an identity
	}
	if err := d.load(); err != nil {
		return err
	}
	if err := d.checkUsable(); err != nil {
		return err
	}
	if own := d.identity.ClusterID; clusterID != "" && own != "" && clusterID != own {
		return otherClusterError(clusterID, own)
	}
	return nil
}

// ExamineStore returns the error that the first start of a standalone node would report if another cluster owns the
// store. That happens if the data directory was lost or is the wrong one. An unreadable marker is left for the start to
// report.
func ExamineStore(ctx context.Context, dataDir string, mark Mark) error {
	var ident identity
	_ = disk.ReadJSON(filepath.Join(dataDir, "node.json"), &ident) // a new node has no such file
	if ident.ClusterID != "" {
		return nil
	}
	owner, epoch, err := mark.Owner(ctx)
	if err != nil || owner == "" || (ident.Founding != nil && ident.Founding.ClusterID == owner) {
		return nil // the start reports an unreadable marker
	}
	return otherOwnerError(owner, epoch)
}

// LastPeers returns the last known TCP addresses of the other nodes from a data directory, or nil if it has none.
func LastPeers(dataDir string) (addresses []string) {
	var peers map[string]address
	_ = disk.ReadJSON(filepath.Join(dataDir, "peers.json"), &peers) // a new node has no such file
	var ident identity
	_ = disk.ReadJSON(filepath.Join(dataDir, "node.json"), &ident)
	delete(peers, ident.NodeID)
	for _, at := range peers {
		addresses = append(addresses, at.Node)
		if at.Gossip != "" {
			addresses = append(addresses, at.Gossip)
		}
	}
	return addresses
}

func unfinishedRestoreError(path string) error {
	return fmt.Errorf("a restore in %s did not finish: "+
		"run `pontoon backup restore` again, or empty the directory and let the node join as a new node", path)
}

func otherOwnerError(owner, epoch string) error {
	return fmt.Errorf("%w: the store belongs to cluster %s (epoch %s): "+
		"start with that cluster's data directories, restore it from a backup, join its nodes, or use an empty bucket or directory",
		errRefused, owner, epoch)
}

func otherClusterError(want, got string) error {
	return fmt.Errorf("ClusterID is %s but the data directory belongs to cluster %s", want, got)
}

// MayCome reports whether Reach failed because DNS or a network interface has not provided an address yet. A start waits
// for the address, and fails if it does not appear.
func MayCome(err error) bool { return errors.Is(err, gossip.ErrNowhere) }
