package fs

import (
	"crypto/rand"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"syscall"
)

// ErrMissing says that there is no directory at the store's path: perhaps what it lies on is not mounted.
var ErrMissing = errors.New("the directory does not exist")

// dir is where files are; see Follow.
func (s *Store) dir() *os.Root { return s.now.Load() }

// closedRoot is where a store is whose directory is missing: each of its calls fails with os.ErrClosed.
func closedRoot() (*os.Root, error) {
	root, err := os.OpenRoot(string(os.PathSeparator))
	if err != nil {
		return nil, err
	}
	return root, root.Close()
}

// Follow looks which directory the path names now, and goes on in that one. An open directory stays what it was: one that
// was opened before its mount came would be written below the mount for as long as the process lives. changed says
// that it is another one than before; what was being written there fails. It costs two calls of the system, and waits
// for a mount that hangs.
func (s *Store) Follow() (changed bool, err error) {
	there, err := os.Stat(s.path)
	if err != nil {
		if !errors.Is(err, iofs.ErrNotExist) {
			return false, known(err)
		}
		nowhere, cerr := closedRoot()
		if cerr != nil {
			return false, cerr
		}
		return s.move(nowhere), fmt.Errorf("%s: %w", s.path, ErrMissing)
	}
	if here, err := s.dir().Stat("."); err == nil && os.SameFile(here, there) {
		return false, nil
	}
	root, err := os.OpenRoot(s.path)
	if err != nil {
		return false, known(err)
	}
	return s.move(root), nil
}

// move goes on in another directory. It answers false when there was none and is none.
func (s *Store) move(to *os.Root) (changed bool) {
	_, err := to.Stat(".")
	before := s.now.Swap(to)
	if _, was := before.Stat("."); was == nil || err == nil {
		changed = true
	}
	_ = before.Close() // only a place
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.synced)
	return changed
}

// Make makes the directory if need be, and checks that it can be written.
func (s *Store) Make() error {
	err := os.Mkdir(s.path, s.perm)
	if err == nil || errors.Is(err, iofs.ErrExist) {
		_, err = s.Follow()
	}
	if err == nil {
		err = s.mkdir(objectsDir)
	}
	if err != nil {
		return fmt.Errorf("open directory store %s: %w", s.path, err)
	}
	return nil
}

// probeSize is what Serves writes, in bytes: enough that a full disk says so.
const probeSize = 64 << 10

// Serves writes a little where the layers of the epoch go, and takes it away again: nil when a push gets that far.
func (s *Store) Serves(epoch string) error {
	if err := s.mkdir(epoch); err != nil {
		return fmt.Errorf("write to %s: %w", s.path, known(err))
	}
	name := epoch + "/.probe-" + rand.Text() // the dot keeps it out of lists
	f, err := s.dir().OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.perm&0o666)
	if err != nil {
		return fmt.Errorf("write to %s: %w", s.path, known(err))
	}
	_, err = f.Write(make([]byte, probeSize))
	if err = errors.Join(err, f.Close(), s.dir().Remove(name)); err != nil {
		return fmt.Errorf("write to %s: %w", s.path, known(err))
	}
	return nil
}

// Refusal says in a sentence what to mend when an error is the directory's answer to everybody; empty for one that is of
// a single request, or that says nothing.
func Refusal(err error) string {
	switch {
	case errors.Is(err, syscall.EROFS):
		return "the directory is mounted read-only: remount it writable and find the cause (a failing disk can cause this)"
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return "access to the directory is denied: the directory and its contents must belong to the user that runs pontoon"
	case errors.Is(err, syscall.ENOSPC):
		return "the disk is full: free up space, or see `pontoon gc run`"
	case errors.Is(err, syscall.EDQUOT):
		return "the disk quota of the user that runs pontoon is exceeded: raise it, or see `pontoon gc run`"
	case errors.Is(err, syscall.ESTALE), errors.Is(err, syscall.ENOTCONN):
		return "the mount of the directory is stale: unmount it and mount it again"
	case errors.Is(err, syscall.EIO):
		return "the directory has input/output errors: check the disk, or the server that it is mounted from"
	}
	return ""
}
