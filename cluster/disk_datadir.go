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
func (w *dataDirWatch) run(ctx context.Context) error {
	lastProblem := ""
	return every(ctx, w.cfg.scaleInterval(dataDirInterval), func(ctx context.Context) error {
		done := w.disk.Begin("check the data directory")
		problem := w.missing()
		done()
		if problem == "" || lastProblem == "" {
			lastProblem = problem
			return nil
		}
		err := w.lossError(problem)
		w.space.Take(err)
		if _, isLeader := w.raft.isLeader(); isLeader {
			ctx, cancel := context.WithTimeout(ctx, dataDirTransferTimeout)
			defer cancel()
			if transferErr := w.transfer.stepDown(ctx); transferErr != nil {
				w.log.Warn("failed to transfer leadership; the other nodes will elect a leader", "error", transferErr)
			}
		}
		return err
	})
}

// missing describes the part of the data directory that is missing or was replaced. It returns "" if it finds no such
// part.
func (w *dataDirWatch) missing() string {
	root := w.dir.path
	if lock, err := w.dir.lock.Stat(); err == nil {
		w.dir.firstSeen.Store("LOCK", lock)
	}
	names := []string{"LOCK", "node.json", logFile, tailFile}
	if w.cfg.stateMemory == nil {
		state := filepath.Base(w.stores.At())
		names = append(names, state, filepath.Join(state, "LOCK"))
	}
	for _, name := range names {
		info, err := os.Stat(filepath.Join(root, name))
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
			_, rootErr := os.Stat(root)
			_, identityErr := os.Stat(filepath.Join(root, "node.json"))
			switch {
			case errors.Is(rootErr, fs.ErrNotExist):
				return "it was removed, moved or unmounted"
			case errors.Is(identityErr, fs.ErrNotExist) && name == "LOCK":
				return "it was emptied, or is hidden by another file system that was mounted or unmounted there"
			}
			return name + " is missing from it"
		case err != nil || name == "node.json": // every save replaces node.json
		case !w.dir.isSameFile(name, info):
			return name + " is a different file now: the directory was replaced"
		}
	}
	return ""
}

// lossError returns an ErrTaken error with advice for the operator. If a copy has replaced the directory, lossError marks
// the copy so that no node starts on it.
func (w *dataDirWatch) lossError(problem string) error {
	root, found := w.dir.path, identity{}
	advice := "restart the node: it continues with the remaining files, or reports what is missing"
	logInfo, lerr := os.Stat(filepath.Join(root, logFile))
	switch err := disk.ReadJSON(filepath.Join(root, "node.json"), &found); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		advice = "if it was only moved or unmounted, put it back before the next start; " +
			"otherwise that start creates a new node, which replaces this node in the cluster"
		if config, _ := w.roster.committedConfiguration(); len(config.Servers) == 1 && lerr != nil {
			return fmt.Errorf("%w: %s was in use by this node, and %s; %w: "+
				"put it back, or restore a backup there, before the next start; "+
				"otherwise that start creates a new node with an empty registry", ErrTaken, root, problem, ErrOnly)
		}
	case err == nil && lerr == nil && !w.dir.isSameFile(logFile, logInfo) && found.NodeID == w.id:
		advice = "empty it and let the node join as a new node"
		found.Departed = &departure{How: departedCopy, When: time.Now()}
		if err := disk.WriteJSON(filepath.Join(root, "node.json"), found); err != nil {
			advice += fmt.Sprintf("; never start a node on this copy (marking it as a copy failed: %v)", err)
		}
	}
	return fmt.Errorf("%w: %s was in use by this node, and %s; %s", ErrTaken, root, problem, advice)
}

// isSameFile reports whether a file is the one that this process first saw under its name.
func (d *directory) isSameFile(name string, info os.FileInfo) bool {
	first, _ := d.firstSeen.LoadOrStore(name, info)
	return os.SameFile(first.(os.FileInfo), info) // firstSeen holds no other type
}

// addCause adds to a "file not found" error that the data directory has disappeared, if it has. For other errors it does
// not access the disk, which may be hanging.
func (w *dataDirWatch) addCause(err error) error {
	if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrTaken) {
		return err
	}
	if problem := w.missing(); problem != "" {
		return fmt.Errorf("%w (%w)", w.lossError(problem), err)
	}
	return err
}
