package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ErrHasState is returned for a data directory that already holds a node. A restore never overwrites a node.
var ErrHasState = errors.New("the data directory already holds a node's state")

// ErrUnclaimed accompanies ErrHasState if that node belongs to no cluster yet. Starting it could bootstrap an empty
// cluster.
var ErrUnclaimed = errors.New("the node belongs to no cluster")

// Restoration creates the first node of a new cluster in an empty data directory, from the state of another cluster. The
// caller fills Store and then calls TakeRights (optional), Found, Record (optional), Finish and Close.
//
//	mark node.json as restoring ─► fill the state ─► new cluster ID ─► write term and stub ─► CURRENT ─► cluster ID in node.json
//
// No node starts on the directory before the last step, which replaces one file atomically. Until then, another
// OpenRestoration discards the files and starts over, so a crash at any step is harmless. The store's ownership marker is
// neither read nor written, because a node that already belongs to a cluster does not claim it (GC-9).
type Restoration struct {
	// Region and Location are those of meta.Restoration. Set them before Found.
	Region, Location string
	// Provisional makes the node use the restored state only if its first start finds no other cluster at the join addresses.
	// Otherwise the node joins that cluster. Set it before Finish.
	Provisional bool
	// Source, if not nil, makes the node discard a provisional restore if the backups have advanced before its first use.
	Source *RestoreSource

	dir   *directory
	path  string
	store *kv.Store
	// newest is the state from which access rights are taken, if not from store. scratch is a store that can hold it.
	newest, scratch *kv.Store
	scratchPath     string
	// state is set by Found.
	state *meta.State
	// finished is true once the directory belongs to a node and must be kept.
	finished bool
	// step is called between steps, and its error aborts the restore. Tests simulate crashes with it.
	step func(name string) error
}

// OpenRestoration locks a data directory that is empty or holds an unfinished restore. Otherwise it returns ErrHasState.
func OpenRestoration(dataDir string) (*Restoration, error) {
	return openRestoration(dataDir, func(string) error { return nil })
}

func openRestoration(dataDir string, step func(string) error) (_ *Restoration, err error) {
	if err := HasState(dataDir); err != nil {
		return nil, err
	}
	r := &Restoration{step: step}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if r.dir, err = lockDirectory(dataDir); err != nil {
		return nil, err
	}
	if err := HasState(dataDir); err != nil { // another process may have used it before the lock was taken
		return nil, err
	}
	if _, err := r.dir.updateIdentity(func(i *identity) bool { i.Restoring = true; return true }); err != nil {
		return nil, err
	}
	if err := r.step("begun"); err != nil {
		return nil, err
	}
	if err := r.wipe(); err != nil {
		return nil, fmt.Errorf("remove the files of an earlier restore in %s: %w", dataDir, err)
	}
	if err := r.step("wiped"); err != nil {
		return nil, err
	}
	r.path = state.Stage(dataDir)
	if r.store, err = kv.Open(r.path, kv.Options{Room: Room(dataDir)}); err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	return r, nil
}

// restoreMinFree is the space in bytes that a restore leaves free, for the store's background writes after a commit.
const restoreMinFree = 64 << 20

// Room returns a kv.Options.Room function for a store under dir. The function fails before the disk is full, which the
// store would not survive.
func Room(dir string) func() error {
	return func() error {
		free, err := disk.Free(dir)
		if err == nil && free < restoreMinFree {
			err = fmt.Errorf("disk full: %s has %d MiB free, and %d MiB must stay free: %w",
				dir, free>>20, restoreMinFree>>20, syscall.ENOSPC)
		}
		return err
	}
}

// HasState returns an ErrHasState error with the reason if dataDir cannot be restored into. It changes nothing. An
// identity that has never been used does not count as state.
func HasState(dataDir string) error {
	ident := identity{}
	if err := disk.ReadJSON(filepath.Join(dataDir, "node.json"), &ident); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check for a node in %s: %w", dataDir, err)
	}
	if ident.ClusterID != "" {
		return fmt.Errorf("%w: %s belongs to node %s of cluster %s; restore into an empty directory",
			ErrHasState, dataDir, ident.NodeID, ident.ClusterID)
	}
	if ident.Departed != nil {
		return fmt.Errorf("%w: node %s in %s %s; restore into an empty directory", ErrHasState, ident.NodeID, dataDir, ident.Departed.How)
	}
	if ident.Pledge != nil || ident.Founding != nil {
		return fmt.Errorf("%w: node %s in %s has already agreed to form a cluster; restore into an empty directory",
			ErrHasState, ident.NodeID, dataDir)
	}
	if ident.Restoring {
		return nil
	}
	for _, name := range []string{state.PointerFile, state.FirstStore, filepath.Join("raft", "log.db")} {
		if _, err := os.Lstat(filepath.Join(dataDir, name)); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(fmt.Errorf("%w: found %s in %s, but %w: it was started and found no cluster, or it is damaged; "+
				"restore into an empty directory",
				ErrHasState, name, dataDir, ErrUnclaimed), err)
		}
	}
	return nil
}

// wipe removes the files of an earlier restore.
func (r *Restoration) wipe() error {
	return errors.Join(state.Unstage(r.dir.path), os.RemoveAll(filepath.Join(r.dir.path, logFile)), disk.SyncFolder(r.dir.path))
}

// NodeID returns the ID of the new node.
func (r *Restoration) NodeID() string { return r.dir.currentIdentity().NodeID }

// Store returns the store to fill, with meta.Import or through a State that is closed afterwards. Do not use it after
// Found.
func (r *Restoration) Store() *kv.Store { return r.store }

// Found founds a new cluster from the state in Store, with this node as the only voter.
func (r *Restoration) Found(wall time.Time) error {
	if err := r.step("filled"); err != nil {
		return err
	}
	err := meta.Restore(r.store, meta.Restoration{
		ClusterID: randomID(), Epoch: randomID()[:12], Life: randomID(), NodeID: r.NodeID(),
		Configuration: raft.EncodeConfiguration(soleVoter(r.NodeID())), WallTime: wall.UnixNano(), Newest: r.newest,
		Region: r.Region, Location: r.Location,
	})
	if err := errors.Join(err, r.dropScratch()); err != nil {
		return err
	}
	if r.state, err = meta.Open(r.store); err != nil {
		return err
	}
	return r.step("founded")
}

// soleVoter returns a Raft configuration with one voter.
func soleVoter(id string) raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
}

// View returns a view of the new cluster's state. Call it after Found, and close the view before Finish.
func (r *Restoration) View() *meta.View { return r.state.View() }

// Record applies commands to the new cluster's state as one entry. Call it after Found. A rejected command is an error.
func (r *Restoration) Record(wall time.Time, commands ...*metav1.Command) error {
	for _, c := range commands {
		c.Envelope = job.Envelope("system:restore", r.NodeID())
	}
	w := r.state.Witness()
	w.Index++
	v := r.state.View()
	clock := v.ClusterTime()
	v.Close()
	entry, err := ledger.EncodeEntry(clock, wall.UnixNano(), commands...)
	if err != nil {
		return fmt.Errorf("encode commands: %w", err)
	}
	results, err := r.state.Apply([]meta.LogEntry{{Index: w.GetIndex(), Term: w.GetTerm(), Data: entry, Witness: w}})
	if err != nil {
		return err
	}
	for i, result := range results[0] {
		if refusal := result.GetRefusal(); refusal != nil {
			return fmt.Errorf("record command %d of the restore: %w", i, meta.FromRefusal(refusal))
		}
	}
	return nil
}

// Finish completes the restore, after which a node can start on the directory.
func (r *Restoration) Finish() (*metav1.System, error) {
	v := r.state.View()
	system, err := v.System()
	v.Close()
	if err != nil {
		return nil, err
	}
	w := r.state.Witness()
	err = errors.Join(r.state.Close(), r.store.Sync(), r.store.Close())
	r.state, r.store = nil, nil
	if err != nil {
		return nil, err
	}
	if err := r.step("state closed"); err != nil {
		return nil, err
	}
	if err := r.writeStub(w); err != nil {
		return nil, err
	}
	if err := state.Point(r.dir.path, r.path); err != nil {
		return nil, fmt.Errorf("write the state pointer: %w", err)
	}
	if err := r.step("pointed"); err != nil {
		return nil, err
	}
	_, err = r.dir.updateIdentity(func(i *identity) bool {
		i.ClusterID, i.Incarnation, i.Restoring = system.GetClusterId(), system.GetIncarnation(), false
		i.Provisional, i.Source = r.Provisional, r.Source
		return true
	})
	r.finished = err == nil
	return system, err
}

// writeStub creates the log for the restored state: one entry at its last index, with a term above all terms of the old
// cluster.
func (r *Restoration) writeStub(w *metav1.Witness) (err error) {
	logs, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(r.dir.path, "raft"), Fail: func(error) {}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	if err := logs.SetUint64([]byte(raftlog.TermKey), w.GetTerm()); err != nil {
		return fmt.Errorf("write the term: %w", err)
	}
	if err := r.step("term written"); err != nil {
		return err
	}
	if err := logs.StoreLog(&raft.Log{Index: w.GetIndex(), Term: w.GetTerm(), Type: raft.LogNoop}); err != nil {
		return fmt.Errorf("write stub entry %d: %w", w.GetIndex(), err)
	}
	return r.step("stub written")
}

// Close unlocks the directory. It deletes the state of an unfinished restore.
func (r *Restoration) Close() error {
	errs := []error{r.dropScratch()}
	if r.state != nil {
		errs = append(errs, r.state.Close())
	}
	if r.store != nil {
		errs = append(errs, r.store.Close())
	}
	if r.path != "" && !r.finished {
		errs = append(errs, os.RemoveAll(r.path))
	}
	if r.dir != nil {
		errs = append(errs, r.dir.Close())
	}
	r.state, r.store, r.dir = nil, nil, nil
	return errors.Join(errs...)
}
