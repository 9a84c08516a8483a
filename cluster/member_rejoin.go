package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/state"
)

// DiscardDeparted deletes the node's files from a data directory if the node has left or was removed from its cluster, so
// that the next start creates a new node. It returns the ID of the discarded node, or "". Other files are kept.
//
// No data is lost, because the majority that committed the removal has all earlier entries. That is not true of a node
// that a recovery left behind, or of a copy. Such directories and unreadable ones are kept, and the start reports the
// problem.
func DiscardDeparted(path string) (id string, err error) {
	if removedNodeID(path) == "" {
		return "", nil
	}
	lock, err := lockFile(path)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	id = removedNodeID(path)
	if id == "" { // another process discarded it first
		return "", nil
	}
	// Delete the identity last, so that after a crash it still permits deleting the rest.
	err = state.Unstage(path)
	files := []string{state.FirstStore, filepath.Dir(logFile), "peers.json", electionsFile, confirmationFile, bootsFile, progressFile}
	for _, name := range files {
		err = errors.Join(err, os.RemoveAll(filepath.Join(path, name)))
	}
	if err = errors.Join(err, disk.SyncFolder(path)); err == nil {
		err = errors.Join(os.Remove(filepath.Join(path, "node.json")), disk.SyncFolder(path))
	}
	if err != nil {
		return "", fmt.Errorf("discard node %s in %s: %w", id, path, err)
	}
	return id, nil
}

// removedNodeID returns the ID of the node in a data directory if its cluster has committed its removal, and ""
// otherwise.
func removedNodeID(path string) string {
	var ident identity
	if disk.ReadJSON(filepath.Join(path, "node.json"), &ident) != nil || ident.Format != 1 || ident.Departed == nil {
		return ""
	}
	if how := ident.Departed.How; how != departedLeft && how != departedRemoved {
		return ""
	}
	return ident.NodeID
}
