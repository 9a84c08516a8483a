// Package state manages the files of a node's state machine: the active store, stores that are being installed, and
// checkpoints that are sent to other nodes. It implements both raft.FSM and raft.SnapshotStore, because the live state
// serves as the snapshot. The snapshot's metadata (last included index and term, and the configuration) is stored in the
// state and called the witness.
//
// # Guarantees
//
//   - Switching from one store to another is atomic, even across a crash.
//   - A checkpoint's contents match its metadata.
//   - No entry is applied after a disk error.
//
// # Non-guarantees
//
//   - The package does not interpret rows (package meta does) or decide when to install a snapshot (package cluster
//     does).
package state

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// The state's files in the data directory:
//
//	CURRENT      the name of the active store; if absent, "state"
//	state        the store of a node that has never installed a snapshot
//	state-<hex>  a store that was installed or is being downloaded
//	outgoing     checkpoints that are being sent
//
// A snapshot is staged next to the active store, and activated by atomically replacing CURRENT. All other stores are
// removed at startup.
const (
	PointerFile  = "CURRENT"
	FirstStore   = "state"
	storePrefix  = FirstStore + "-"
	outgoingName = "outgoing"
)

// Stores manages the stores of one data directory. It is safe for concurrent use.
type Stores struct {
	dir string
	// options apply to every store.
	options kv.Options
	// released is signaled when a replaced store can be closed.
	released chan struct{}

	// mu guards the fields below.
	mu     sync.Mutex
	path   string
	active *kv.Store
	// old holds replaced stores, which may still have open views.
	old []*oldStore
}

type oldStore struct {
	path     string
	store    *kv.Store
	released bool
}

// Path returns the path of the active store in a data directory.
func Path(dataDir string) (string, error) {
	name, err := os.ReadFile(filepath.Join(dataDir, PointerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return filepath.Join(dataDir, FirstStore), nil
	}
	if err != nil {
		return "", fmt.Errorf("find the state: %w", err)
	}
	at := strings.TrimSpace(string(name))
	if at != FirstStore && (!strings.HasPrefix(at, storePrefix) || at != filepath.Base(at)) {
		return "", fmt.Errorf("find the state: %s in %s names %q, which is not a metadata store; "+
			"replace this node: empty its data directory and let it join as a new node", PointerFile, dataDir, at)
	}
	path := filepath.Join(dataDir, at)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("find the state: %s names a metadata store that is missing: %w; "+
			"replace this node: empty its data directory and let it join as a new node", PointerFile, err)
	}
	return path, nil
}

// Open opens the active store, and removes stale stores and checkpoints left by an earlier process.
func Open(dataDir string, o kv.Options) (*Stores, error) {
	path, err := Path(dataDir)
	if err != nil {
		return nil, err
	}
	s := &Stores{dir: dataDir, options: o, released: make(chan struct{}, 1), path: path}
	if err := s.removeStale(); err != nil {
		return nil, fmt.Errorf("remove stale files of the state: %w", err)
	}
	if s.active, err = s.OpenStore(path); err != nil {
		return nil, fmt.Errorf("open state: %w", withRecoveryAdvice(err))
	}
	return s, nil
}

var errDamaged = errors.New("it is damaged")

// ExplainDamage adds recovery instructions to an error that a corrupt file of an open store has caused. Other errors are unchanged.
// A missing file is not damage, because its volume may only be unmounted.
func ExplainDamage(err error) error {
	if !kv.IsDamage(err) || errors.Is(err, errDamaged) || errors.Is(err, os.ErrNotExist) {
		return err
	}
	return fmt.Errorf("read the state in cluster.datadir: %w", withRecoveryAdvice(err))
}

// withRecoveryAdvice adds recovery instructions to an error that indicates a corrupt store.
func withRecoveryAdvice(err error) error {
	if kv.IsDamage(err) {
		return fmt.Errorf("%w: %w; %s", errDamaged, err, disk.StartAnew)
	}
	return err
}

// Now returns the active store.
func (s *Stores) Now() *kv.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active
}

// At returns the path of the active store.
func (s *Stores) At() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.path
}

// OpenStore opens another store with this node's options.
func (s *Stores) OpenStore(path string) (*kv.Store, error) { return kv.Open(path, s.options) }

func (s *Stores) removeStale() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		isStore := name == FirstStore || strings.HasPrefix(name, storePrefix)
		stale := name == outgoingName || (isStore && name != filepath.Base(s.path))
		if stale {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, name)))
		}
	}
	return err
}

// Stage returns a new path for a store. The store is not used until Point is called.
func (s *Stores) Stage() string { return Stage(s.dir) }

// Stage returns a new path for a store in dataDir.
func Stage(dataDir string) string { return filepath.Join(dataDir, storePrefix+randomName()) }

// randomName returns 128 random bits in hexadecimal.
func randomName() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return hex.EncodeToString(b)
}

// Point durably selects the store at path for the next start. This is the commit point of a snapshot installation.
func (s *Stores) Point(path string) error { return Point(s.dir, path) }

// Point durably selects the store at path for the next start in dataDir.
func Point(dataDir, path string) error {
	return disk.WriteFile(filepath.Join(dataDir, PointerFile), []byte(filepath.Base(path)+"\n"))
}

// Unstage removes the files that Stage and Point create in dataDir: the pointer file and every staged store, even the
// active one. It is for discarding an unfinished restore or a removed node.
func Unstage(dataDir string) error {
	entries, err := os.ReadDir(dataDir)
	if err != nil {
		return err
	}
	errs := []error{os.RemoveAll(filepath.Join(dataDir, PointerFile))}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), storePrefix) {
			errs = append(errs, os.RemoveAll(filepath.Join(dataDir, e.Name())))
		}
	}
	return errors.Join(errs...)
}

// Move makes store the active store. The caller must call retired once the previous store is no longer read.
func (s *Stores) Move(path string, store *kv.Store) (retired func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &oldStore{path: s.path, store: s.active}
	s.old = append(s.old, o)
	s.path, s.active = path, store
	return func() {
		s.mu.Lock()
		o.released = true
		s.mu.Unlock()
		pace.Signal(s.released)
	}
}

// Uses reports whether the store at path is the active one.
func (s *Stores) Uses(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.path == path
}

// Trouble returns the error that is blocking the active store's background work, or nil if there is none.
func (s *Stores) Trouble() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active.Trouble()
}

// Run closes and removes replaced stores once they are no longer read, until ctx is canceled.
func (s *Stores) Run(ctx context.Context, log *slog.Logger) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.released:
			if err := s.removeReleased(); err != nil {
				log.Warn("failed to remove a replaced state; retrying at the next start", "error", err)
			}
		}
	}
}

// removeReleased closes and removes the replaced stores that are no longer read.
func (s *Stores) removeReleased() error {
	s.mu.Lock()
	var free []*oldStore
	rest := s.old[:0]
	for _, o := range s.old {
		if o.released {
			free = append(free, o)
		} else {
			rest = append(rest, o)
		}
	}
	s.old = rest
	s.mu.Unlock()
	var errs []error
	for _, o := range free {
		errs = append(errs, o.store.Close(), os.RemoveAll(o.path))
	}
	return errors.Join(errs...)
}

// Close closes all stores. The state and all of its views must be closed first.
func (s *Stores) Close() error {
	s.mu.Lock()
	for _, o := range s.old {
		o.released = true
	}
	s.mu.Unlock()
	return errors.Join(s.removeReleased(), s.active.Close())
}
