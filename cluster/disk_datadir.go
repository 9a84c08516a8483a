package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/state"
)

// ErrTaken stops a node whose data directory was removed, moved or replaced while it ran. Later writes and votes would be
// lost.
var ErrTaken = errors.New("the data directory is no longer available")

// ErrOnly accompanies ErrTaken if the node was the only member. It must not be restarted automatically: it would start an
// empty registry, and anything pushed to that would be lost when the directory is put back.
var ErrOnly = errors.New("no other node has a copy of its data")

const (
	// dataDirInterval is how often the data directory is checked. Two consecutive checks must fail before the node stops.
	dataDirInterval = time.Second
	// dataDirTransferTimeout is how long a leader that lost its data directory tries to transfer leadership.
	dataDirTransferTimeout = 2 * time.Second
)

// departedCopy marks a copy that replaced the data directory of a running node.
const departedCopy = "ended when this copy, which may lack what the node has acknowledged, took the place of its data directory"

// Paths in the data directory. logFile holds Raft's votes and entries, and tailFile the newest entries.
const (
	logFile  = "raft/log.db"
	tailFile = "raft/log.tail"
)

// dataDirWatch detects that the data directory of the running node has disappeared or was replaced.
type dataDirWatch struct {
	id       string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	stores   *state.Stores
	disk     *disk.Watch
	space    *disk.Space
	raft     *raftHandle
	roster   *roster
	transfer *leadershipTransfer
}

// run stops the node if its data directory, log or state was removed, moved, unmounted or replaced. The files stay open,
// so the loss would otherwise go unnoticed until the next start. Other file system errors and hangs are not handled here.
func (t *dataDirWatch) run(ctx context.Context) error {
	before := ""
	return every(ctx, t.cfg.scaleInterval(dataDirInterval), func(ctx context.Context) error {
		done := t.disk.Begin("check the data directory")
		problem := t.missing()
		done()
		if problem == "" || before == "" {
			before = problem
			return nil
		}
		err := t.lossError(problem)
		t.space.Take(err)
		if _, isLeader := t.raft.isLeader(); isLeader {
			ctx, cancel := context.WithTimeout(ctx, dataDirTransferTimeout)
			defer cancel()
			if failed := t.transfer.stepDown(ctx); failed != nil {
				t.log.Warn("failed to transfer leadership; the other nodes will elect a leader", "error", failed)
			}
		}
		return err
	})
}

// missing describes the part of the data directory that is missing or was replaced. It returns "" if it finds no such
// part.
func (t *dataDirWatch) missing() string {
	root := t.dir.path
	if lock, err := t.dir.lock.Stat(); err == nil {
		t.dir.firstSeen.Store("LOCK", lock)
	}
	names := []string{"LOCK", "node.json", logFile, tailFile}
	if t.cfg.stateMemory == nil {
		state := filepath.Base(t.stores.At())
		names = append(names, state, filepath.Join(state, "LOCK"))
	}
	for _, name := range names {
		now, err := os.Stat(filepath.Join(root, name))
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
			_, gone := os.Stat(root)
			_, bare := os.Stat(filepath.Join(root, "node.json"))
			switch {
			case errors.Is(gone, fs.ErrNotExist):
				return "it was removed, moved or unmounted"
			case errors.Is(bare, fs.ErrNotExist) && name == "LOCK":
				return "it was emptied, or is hidden by another file system that was mounted or unmounted there"
			}
			return name + " is missing from it"
		case err != nil || name == "node.json": // every save replaces node.json
		case !t.dir.isSameFile(name, now):
			return name + " is a different file now: the directory was replaced"
		}
	}
	return ""
}

// lossError returns an ErrTaken error with advice for the operator. If a copy has replaced the directory, lossError marks
// the copy so that no node starts on it.
func (t *dataDirWatch) lossError(problem string) error {
	root, left := t.dir.path, identity{}
	advice := "restart the node: it continues with the remaining files, or reports what is missing"
	log, lerr := os.Stat(filepath.Join(root, logFile))
	switch err := disk.ReadJSON(filepath.Join(root, "node.json"), &left); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		advice = "if it was only moved or unmounted, put it back before the next start; otherwise that start creates a new node, which replaces this node in the cluster"
		if config, _ := t.roster.committedConfiguration(); len(config.Servers) == 1 && lerr != nil {
			return fmt.Errorf("%w: %s was in use by this node, and %s; %w: put it back, or restore a backup there, before the next start; otherwise that start "+
				"creates a new node with an empty registry", ErrTaken, root, problem, ErrOnly)
		}
	case err == nil && lerr == nil && !t.dir.isSameFile(logFile, log) && left.NodeID == t.id:
		advice = "empty it and let the node join as a new node"
		left.Departed = &departure{How: departedCopy, When: time.Now()}
		if err := disk.WriteJSON(filepath.Join(root, "node.json"), left); err != nil {
			advice += fmt.Sprintf("; never start a node on this copy (marking it as a copy failed: %v)", err)
		}
	}
	return fmt.Errorf("%w: %s was in use by this node, and %s; %s", ErrTaken, root, problem, advice)
}

// isSameFile reports whether a file is the one that this process first saw under its name.
func (d *directory) isSameFile(name string, now os.FileInfo) bool {
	first, _ := d.firstSeen.LoadOrStore(name, now)
	return os.SameFile(first.(os.FileInfo), now) // firstSeen holds no other type
}

// addCause adds to a "file not found" error that the data directory has disappeared, if it has. For other errors it does
// not access the disk, which may be hanging.
func (t *dataDirWatch) addCause(err error) error {
	if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrTaken) {
		return err
	}
	if problem := t.missing(); problem != "" {
		return fmt.Errorf("%w (%w)", t.lossError(problem), err)
	}
	return err
}
