package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// FirstNodeFile is the name of a file in the data directory that lets a new node bootstrap a cluster without waiting for other
// nodes. It is not a setting, so that a node whose disk was emptied waits for its cluster instead of creating another one.
const FirstNodeFile = "first-node"

func (d *directory) isFirstNode() bool {
	_, err := os.Stat(filepath.Join(d.path, FirstNodeFile))
	return err == nil
}

func (d *directory) clearFirstNode() error {
	if !d.isFirstNode() {
		return nil
	}
	if err := os.Remove(filepath.Join(d.path, FirstNodeFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
