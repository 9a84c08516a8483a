package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ExaminePath returns an error if Listen would reject path even when no process is listening on it: the path is too long
// for a socket, or another kind of file exists there. It changes nothing.
func ExaminePath(path string) error {
	if len(path) > maxSocketPath {
		return pathTooLongError(path)
	}
	info, err := os.Lstat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check the admin socket: %w", err)
	}
	if err == nil && info.Mode()&fs.ModeSocket == 0 {
		return fileExistsError(path)
	}
	return nil
}

func pathTooLongError(path string) error {
	return fmt.Errorf("socket %s: got a path of %d bytes, expected at most %d: choose a shorter cluster.datadir",
		path, len(path), maxSocketPath)
}

func fileExistsError(path string) error {
	return fmt.Errorf("socket %s: a file exists at that path: remove it", path)
}
