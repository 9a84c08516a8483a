package disk

import (
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// MakeBallast creates a file of size bytes with all blocks allocated. If size is 0, it removes the file.
func MakeBallast(path string, size int64) error {
	if size == 0 {
		return os.Remove(path)
	}
	f, err := os.OpenFile(path+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = allocate(f, size); errors.Is(err, errors.ErrUnsupported) {
		// Write random data, because the file system may compress it or skip zeros. Do not fall back after other errors:
		// if there is less space than reported, as with a quota, each attempt would take the last of it from the Raft
		// log.
		_, err = io.CopyN(f, rand.Reader, size)
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path+".tmp"))
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return SyncFolder(filepath.Dir(path))
}
