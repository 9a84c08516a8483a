package fs

import (
	"crypto/rand"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"syscall"
)

// ErrMissing means that the store's directory does not exist, perhaps because its file system is not mounted.
var ErrMissing = errors.New("the directory does not exist")

// directory is a root with its generation. They change together, so that no caller can use a new root with an old generation.
type directory struct {
	root *os.Root
	// info identifies the directory even if root is inaccessible. It is nil for a missing directory.
	info       os.FileInfo
	generation uint64
}

// dir returns the directory that is currently in use; see Follow.
func (s *Store) dir() *os.Root { return s.current.Load().root }

// Generation returns a number that grows whenever the directory in use appears, disappears or is replaced. Follow reports such
// a change to only one of its callers.
func (s *Store) Generation() uint64 { return s.current.Load().generation }

// closedRoot returns a placeholder for a missing directory. All its operations fail with os.ErrClosed.
func closedRoot() (*os.Root, error) {
	root, err := os.OpenRoot(string(os.PathSeparator))
	if err != nil {
		return nil, err
	}
	return root, root.Close()
}

// Follow resolves the store's path again and switches to the directory that it now names. Without this, a directory that
// was opened before a file system was mounted over it would stay in use for the life of the process. changed reports
// whether the directory differs from the previous one; if so, writes in progress fail. Follow costs two system calls and
// blocks if the mount hangs, except as Config.MayHang describes.
func (s *Store) Follow() (changed bool, err error) {
	if s.awaitsMount.Load() {
		if err := CheckResponds(s.path); err != nil {
			return false, err
		}
		s.awaitsMount.Store(false)
	}
	// Retry if a concurrent call switched first. Replacing that call's directory would close a handle that is in use.
	for {
		previous := s.current.Load()
		root, info, err := s.resolve(previous)
		if err != nil {
			return false, err
		}
		if root == s.missing {
			err = fmt.Errorf("%s: %w", s.path, ErrMissing)
		}
		if root == previous.root {
			return false, err
		}
		next := &directory{root: root, info: info, generation: previous.generation + 1}
		if s.current.CompareAndSwap(previous, next) {
			s.closeReplaced(previous.root)
			return true, err
		}
		_ = root.Close() // no other call uses it, or it is s.missing and already closed
	}
}

// resolve returns the directory that the store's path names: current's root, a newly opened directory, or s.missing.
func (s *Store) resolve(current *directory) (*os.Root, os.FileInfo, error) {
	pathInfo, err := os.Stat(s.path)
	if errors.Is(err, iofs.ErrNotExist) {
		return s.missing, nil, nil
	}
	if err != nil {
		return nil, nil, translateError(err)
	}
	openInfo, openErr := current.root.Stat(".")
	if openErr == nil && os.SameFile(openInfo, pathInfo) {
		return current.root, current.info, nil
	}
	root, err := os.OpenRoot(s.path)
	if errors.Is(err, iofs.ErrNotExist) { // removed since os.Stat
		return s.missing, nil, nil
	}
	if err != nil {
		return nil, nil, translateError(err)
	}
	// A new handle replaces a stale one. It does not help if the same directory is still inaccessible, which is not a change.
	if openErr != nil && os.SameFile(current.info, pathInfo) && !isAccessible(root) {
		_ = root.Close() // a directory handle has nothing to flush
		return current.root, current.info, nil
	}
	return root, pathInfo, nil
}

func isAccessible(dir *os.Root) bool {
	_, err := dir.Stat(".")
	return err == nil
}

// closeReplaced closes a directory that is no longer in use, and forgets which of its entries are durable.
func (s *Store) closeReplaced(previous *os.Root) {
	_ = previous.Close() // a directory handle has nothing to flush
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.synced)
}

// Make creates the store's directory and its subdirectory for small objects if they do not exist.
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

// probeSize is the size of the test file of Serves and Try, in bytes. It is large enough to detect a full disk.
const probeSize = 64 << 10

// Serves checks that layers can be written, by creating and removing a small file in the epoch's directory.
func (s *Store) Serves(epoch string) error {
	if err := s.mkdir(epoch); err != nil {
		return fmt.Errorf("write to %s: %w", s.path, translateError(err))
	}
	name := epoch + "/.probe-" + rand.Text() // listings skip names that start with a dot
	f, err := s.dir().OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.perm&0o666)
	if err != nil {
		return fmt.Errorf("write to %s: %w", s.path, translateError(err))
	}
	_, err = f.Write(make([]byte, probeSize))
	if err = errors.Join(err, f.Close(), s.dir().Remove(name)); err != nil {
		return fmt.Errorf("write to %s: %w", s.path, translateError(err))
	}
	return nil
}

// Refusal returns advice for the operator if err indicates a problem that affects all requests, such as a full disk. It
// returns "" for errors that are specific to one request or have no known cause.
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
		return "the mount of the directory is stale: detach it with `umount -l`, and mount it again"
	case errors.Is(err, syscall.EIO):
		return "the directory has input/output errors: check the disk, or the server that it is mounted from"
	}
	return ""
}
