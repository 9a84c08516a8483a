package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ExaminePath answers what Listen would refuse of a path whoever listens there now: one that is too long for a socket, and one
// where a file lies. It changes nothing.
func ExaminePath(path string) error {
	if len(path) > pathBound {
		return tooLong(path)
	}
	info, err := os.Lstat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check the admin socket: %w", err)
	}
	if err == nil && info.Mode()&fs.ModeSocket == 0 {
		return inTheWay(path)
	}
	return nil
}

func tooLong(path string) error {
	return fmt.Errorf("socket %s: got a path of %d bytes, expected at most %d: choose a shorter cluster.datadir", path, len(path), pathBound)
}

func inTheWay(path string) error {
	return fmt.Errorf("socket %s: a file exists at that path: remove it", path)
}
