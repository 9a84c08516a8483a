// Package state keeps the files of a node's state: the store in use, those that are brought in, and the checkpoints
// that are sent to others. To Raft it is both the state machine and the snapshots, since the live state is the
// snapshot.
//
// It promises that the state changes from one store to another at one instant, which a crash cannot cut in two; that a
// checkpoint holds what it says; and that nothing is applied after an error of the disk. What the rows mean is meta's,
// and when a state is installed is the cluster's to decide.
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
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// The state in the data directory:
//
//	CURRENT      the name of the store in use; absent: "state"
//	state        the store of a node that has never installed a snapshot
//	state-<hex>  one that was installed, or is being downloaded
//	outgoing     checkpoints that are being sent
//
// A snapshot is brought in beside the store in use, and one rename of CURRENT
// makes it the state. What CURRENT does not name is removed at start.
const (
	PointerFile  = "CURRENT"
	FirstStore   = "state"
	storePrefix  = FirstStore + "-"
	outgoingName = "outgoing"
)

// Stores owns the stores of one data directory. Safe for concurrent use.
type Stores struct {
	dir string
	// options are those of every store.
	options kv.Options
	// left is signalled when a store may be closed.
	left chan struct{}

	// mu guards what follows.
	mu   sync.Mutex
	path string
	now  *kv.Store
	// old are stores that were left, with views perhaps still open on them.
	old []*oldStore
}

type oldStore struct {
	path  string
	store *kv.Store
	free  bool
}

// Path answers where the state of a data directory is.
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
		return "", fmt.Errorf("find the state: %s in %s names %q, which is not a metadata store; replace this node: empty its data directory and let it join "+
			"as a new node", PointerFile, dataDir, at)
	}
	path := filepath.Join(dataDir, at)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("find the state: %s names a metadata store that is missing: %w; replace this node: empty its data directory and let it join as a new node", PointerFile, err)
	}
	return path, nil
}

// Open opens the state, and removes what an earlier process left half done.
func Open(dataDir string, o kv.Options) (*Stores, error) {
	path, err := Path(dataDir)
	if err != nil {
		return nil, err
	}
	s := &Stores{dir: dataDir, options: o, left: make(chan struct{}, 1), path: path}
	if err := s.sweep(); err != nil {
		return nil, fmt.Errorf("remove stale files of the state: %w", err)
	}
	if s.now, err = s.OpenStore(path); err != nil {
		return nil, fmt.Errorf("open state: %w", advised(err))
	}
	return s, nil
}

// advised adds the way on to an error that tells of a damaged state.
func advised(err error) error {
	if kv.IsDamage(err) {
		return fmt.Errorf("it is damaged: %w; %s", err, disk.StartAnew)
	}
	return err
}

// Now is the store in use.
func (s *Stores) Now() *kv.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// At is where the state in use is.
func (s *Stores) At() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.path
}

// OpenStore opens another store as this node uses it.
func (s *Stores) OpenStore(path string) (*kv.Store, error) { return kv.Open(path, s.options) }

func (s *Stores) sweep() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		stale := name == outgoingName || (name == FirstStore || strings.HasPrefix(name, storePrefix)) && name != filepath.Base(s.path)
		if stale {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, name)))
		}
	}
	return err
}

// Stage answers a new place for a store, which nobody uses before Point.
func (s *Stores) Stage() string { return Stage(s.dir) }

// Stage answers a new place for a store in a data directory.
func Stage(dataDir string) string { return filepath.Join(dataDir, storePrefix+randomName()) }

// randomName is 128 random bits in hexadecimal.
func randomName() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return hex.EncodeToString(b)
}

// Point makes the store at path the one that the next start opens. This is the moment of an install.
func (s *Stores) Point(path string) error { return Point(s.dir, path) }

// Point makes the store at path the one that the next start on a data directory opens.
func Point(dataDir, path string) error {
	return disk.WriteFile(filepath.Join(dataDir, PointerFile), []byte(filepath.Base(path)+"\n"))
}

// Unstage removes from a data directory what Stage and Point left there for a restore that did not end.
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

// Move makes store the one in use and answers what to call when the one before is no longer looked at.
func (s *Stores) Move(path string, store *kv.Store) (retired func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &oldStore{path: s.path, store: s.now}
	s.old = append(s.old, o)
	s.path, s.now = path, store
	return func() {
		s.mu.Lock()
		o.free = true
		s.mu.Unlock()
		select {
		case s.left <- struct{}{}:
		default:
		}
	}
}

// Uses says whether the store at path is the one in use.
func (s *Stores) Uses(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.path == path
}

// Trouble is what keeps the store in use from its background work; nil: nothing.
func (s *Stores) Trouble() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now.Trouble()
}

// Run closes and removes stores that were replaced, each once nobody looks at it, until ctx ends.
func (s *Stores) Run(ctx context.Context, log *slog.Logger) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.left:
			if err := s.clear(); err != nil {
				log.Warn("failed to remove a replaced state; retrying at the next start", "error", err)
			}
		}
	}
}

// clear closes and removes the stores that nobody looks at any more.
func (s *Stores) clear() error {
	s.mu.Lock()
	var free []*oldStore
	rest := s.old[:0]
	for _, o := range s.old {
		if o.free {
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

// Close closes all of them; the state must be closed, and all its views.
func (s *Stores) Close() error {
	s.mu.Lock()
	for _, o := range s.old {
		o.free = true
	}
	s.mu.Unlock()
	return errors.Join(s.clear(), s.now.Close())
}
