package fs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// Try tests the file operations that a Store needs, in a temporary directory below root. It does not create root.
func Try(root string) (err error) {
	dir, err := os.MkdirTemp(root, ".probe-") // listings skip names that start with a dot
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.Write(make([]byte, probeSize)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	linked := filepath.Join(dir, "linked")
	if err := os.Link(f.Name(), linked); err != nil {
		return err
	}
	if _, err := os.ReadFile(linked); err != nil {
		return err
	}
	_, err = os.ReadDir(dir)
	return err
}
