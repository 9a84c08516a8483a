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

// ErrTaken ends a node whose data directory was taken away under it: what it writes and votes from then on would be forgotten.
var ErrTaken = errors.New("the data directory is no longer available")

// ErrOnly comes with ErrTaken where nothing should start the node again before an operator has looked: it was alone, so that start
// would make an empty registry, and what that is sent would be gone once the directory is back.
var ErrOnly = errors.New("no other node has a copy of its data")

const (
	// takenEvery is how often a node looks whether its data directory is still there. It believes the second look in a row.
	takenEvery = time.Second
	// takenPatience is how long a leader without a data directory tries to hand over.
	takenPatience = 2 * time.Second
)

// howCopied marks the copy of a directory that was put in the place of the one in use.
const howCopied = "ended when this copy, which may lack what the node has acknowledged, took the place of its data directory"

// logFile is where votes and entries are, in the data directory, and tailFile where the newest entries are.
const (
	logFile  = "raft/log.db"
	tailFile = "raft/log.tail"
)

// takenWatch looks whether the data directory is still this node's.
type takenWatch struct {
	id       string
	cfg      *Config
	log      *slog.Logger
	dir      *directory
	stores   *state.Stores
	disk     *disk.Watch
	space    *disk.Space
	raft     *handle
	roster   *roster
	handover *handover
}

// run ends a node whose data directory, or log, or state, was removed, moved, unmounted or replaced. The files stay
// open, so nothing else would tell before the next start, which finds neither votes nor entries. A file system that
// only fails to answer says nothing: a disk that hangs or errs is for others to judge.
func (t *takenWatch) run(ctx context.Context) error {
	before := ""
	return every(ctx, t.cfg.brisk(takenEvery), func(ctx context.Context) error {
		done := t.disk.Begin("check the data directory")
		what := t.missing()
		done()
		if what == "" || before == "" {
			before = what
			return nil
		}
		err := t.because(what)
		t.space.Take(err)
		if _, leads := t.raft.leads(); leads {
			ctx, cancel := context.WithTimeout(ctx, takenPatience)
			defer cancel()
			if failed := t.handover.stepDown(ctx); failed != nil {
				t.log.Warn("failed to transfer leadership; the other nodes will elect a leader", "error", failed)
			}
		}
		return err
	})
}

// missing says what of the data directory is not there any more, or is another file than it was; "" while nothing is known to be.
func (t *takenWatch) missing() string {
	root := t.dir.path
	if lock, err := t.dir.lock.Stat(); err == nil {
		t.dir.known.Store("LOCK", lock)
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
		case err != nil || name == "node.json": // saved by renaming another file
		case !t.dir.knows(name, now):
			return name + " is a different file now: the directory was replaced"
		}
	}
	return ""
}

// because says what to do about what is missing. A copy is no way on: it is marked, so that nothing starts there.
func (t *takenWatch) because(what string) error {
	root, left := t.dir.path, identity{}
	then := "restart the node: it continues with the remaining files, or reports what is missing"
	log, lerr := os.Stat(filepath.Join(root, logFile))
	switch err := disk.ReadJSON(filepath.Join(root, "node.json"), &left); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		then = "if it was only moved or unmounted, put it back before the next start; otherwise that start creates a new node, which replaces this node in the cluster"
		if config, _ := t.roster.agreed(); len(config.Servers) == 1 && lerr != nil {
			return fmt.Errorf("%w: %s was in use by this node, and %s; %w: put it back, or restore a backup there, before the next start; otherwise that start "+
				"creates a new node with an empty registry", ErrTaken, root, what, ErrOnly)
		}
	case err == nil && lerr == nil && !t.dir.knows(logFile, log) && left.NodeID == t.id:
		then = "empty it and let the node join as a new node"
		left.Departed = &departed{How: howCopied, When: time.Now()}
		if err := disk.WriteJSON(filepath.Join(root, "node.json"), left); err != nil {
			then += fmt.Sprintf("; never start a node on this copy (marking it as a copy failed: %v)", err)
		}
	}
	return fmt.Errorf("%w: %s was in use by this node, and %s; %s", ErrTaken, root, what, then)
}

// knows says whether a file is the one that this process saw first under its name.
func (d *directory) knows(name string, now os.FileInfo) bool {
	first, _ := d.known.LoadOrStore(name, now)
	return os.SameFile(first.(os.FileInfo), now) // nothing else is stored
}

// explained is an error that ends the node, with the reason behind it where a file was not found: a disk that hangs is not asked.
func (t *takenWatch) explained(err error) error {
	if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrTaken) {
		return err
	}
	if what := t.missing(); what != "" {
		return fmt.Errorf("%w (%w)", t.because(what), err)
	}
	return err
}
