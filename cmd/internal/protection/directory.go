package protection

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// markerFile is an empty file that distinguishes the verified backup directory from its mount point, to which a node can also write
// complete backups.
const markerFile = ".pontoon-verified"

// markDirectory creates the marker, once for each setup.
func (a *attempt) markDirectory() error {
	if a.site.Directory == "" || a.result.Marked {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(a.site.Directory, markerFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("mark backup.directory as verified: %w", err)
	}
	a.result.Marked = true
	return nil
}

// checkDirectory returns an error if the marker has vanished.
func (a *attempt) checkDirectory() error {
	if a.site.Directory == "" || !a.result.Marked {
		return nil
	}
	path := filepath.Join(a.site.Directory, markerFile)
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("backup.directory is not the directory that was verified: mount the same volume on every node. "+
			"Only if the volume was replaced or emptied, run `touch %q`", path)
	}
	return err
}
