package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
)

// DiscardRestoration removes an unfinished restore from a data directory, so that its node can join a cluster. It leaves any
// other directory unchanged.
func DiscardRestoration(dataDir string) (err error) {
	var ident identity
	if err := disk.ReadJSON(filepath.Join(dataDir, "node.json"), &ident); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check for a node in %s: %w", dataDir, err)
	}
	if !ident.Restoring {
		return nil
	}
	r := &Restoration{}
	if r.dir, err = lockDirectory(dataDir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if !r.dir.currentIdentity().Restoring { // Another process has finished it.
		return nil
	}
	return r.discard()
}

// discard removes the files of an unfinished restore, and leaves a node that is in no cluster.
func (r *Restoration) discard() error {
	if err := r.wipe(); err != nil {
		return fmt.Errorf("remove the files of an earlier restore in %s: %w", r.dir.path, err)
	}
	_, err := r.dir.updateIdentity(func(i *identity) bool { i.Restoring = false; return true })
	return err
}

// DiscardUnjoined removes the empty log and state of a node that was started but found no cluster, so that a restore can use the
// data directory. It leaves any other directory unchanged.
func DiscardUnjoined(dataDir string) (err error) {
	named, err := disk.HasContent(filepath.Join(dataDir, "node.json"))
	if !named || !errors.Is(HasState(dataDir), ErrUnclaimed) {
		return err
	}
	dir, err := openDirectory(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	logs, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(dataDir, "raft"), Fail: func(error) {}})
	if err != nil {
		return err
	}
	last, err := logs.LastIndex()
	if err := errors.Join(err, logs.Close()); err != nil {
		return err
	}
	if last > 0 || !errors.Is(HasState(dataDir), ErrUnclaimed) { // It may have joined before the lock was taken.
		return nil
	}
	return errors.Join(os.RemoveAll(filepath.Join(dataDir, state.FirstStore)), os.Remove(filepath.Join(dataDir, logFile)))
}
