package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/gossip"
)

// ExamineDirectory answers what a start would refuse of the identity in a data directory, and of one that belongs to another
// cluster than clusterID, if that is set. It takes no lock and makes nothing, so a node may run there. What the state and the
// log say is seen at the start only.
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
		return nil // a new node: load would make its identity
	}
	if err := d.load(); err != nil {
		return err
	}
	switch who := d.identity; {
	case who.Restoring:
		return unfinishedRestore(path)
	case clusterID != "" && who.ClusterID != "" && clusterID != who.ClusterID:
		return otherCluster(clusterID, who.ClusterID)
	}
	return nil
}

// ExamineStore answers what the first start of a node alone would refuse of the store's owner: the data directory was lost, or is another's.
// That the mark cannot be read is for the start to say.
func ExamineStore(ctx context.Context, dataDir string, mark Mark) error {
	var who identity
	_ = disk.ReadJSON(filepath.Join(dataDir, "node.json"), &who) // absent, it is a new node
	if who.ClusterID != "" {
		return nil
	}
	owner, epoch, err := mark.Owner(ctx)
	if err != nil || owner == "" || who.Founding != nil && who.Founding.ClusterID == owner {
		return nil // see above
	}
	return otherOwner(owner, epoch)
}

// LastPeers answers the TCP addresses at which the node of a data directory saw the others last; none if it does not tell.
func LastPeers(dataDir string) (addresses []string) {
	var peers map[string]address
	_ = disk.ReadJSON(filepath.Join(dataDir, "peers.json"), &peers) // see above
	var who identity
	_ = disk.ReadJSON(filepath.Join(dataDir, "node.json"), &who)
	delete(peers, who.NodeID)
	for _, at := range peers {
		addresses = append(addresses, at.Node)
		if at.Gossip != "" {
			addresses = append(addresses, at.Gossip)
		}
	}
	return addresses
}

func unfinishedRestore(path string) error {
	return fmt.Errorf("a restore in %s did not finish: run `pontoon snapshot restore` again, or empty the directory and let the node join as a new node", path)
}

func otherOwner(owner, epoch string) error {
	return fmt.Errorf("%w: the store belongs to cluster %s (epoch %s): start with that cluster's data directories, restore it from a backup, "+
		"join its nodes, or use an empty bucket or directory", errRefused, owner, epoch)
}

func otherCluster(want, is string) error {
	return fmt.Errorf("ClusterID is %s but the data directory belongs to cluster %s", want, is)
}

// MayCome answers whether Reach failed for want of an address that may still come, from DNS or an interface: a start waits for it,
// and ends without it.
func MayCome(err error) bool { return errors.Is(err, gossip.ErrNowhere) }
