// Package disk looks after the disk under a node: it writes small files so that they outlive a power cut, knows how much
// space is free and keeps a ballast for the day when none is, and tells how long a change has waited for the disk.
//
// It promises that a file which is replaced is the old one or the new one after a crash, never a part, and that it is
// there for good once the call returns. It does not know what the files say, and decides nothing: what follows from a
// full disk, or from one that hangs, is the node's to say.
package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// StartAnew is the way on from a data directory that lost a part of itself.
const StartAnew = "empty the directory and let the node join as a new node (for a single-node cluster, restore a backup into it)"

// HasContent says whether a file is there and has any bytes.
func HasContent(path string) (bool, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && info.Size() > 0, err
}

// ReadJSON reads what WriteJSON wrote.
func ReadJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// WriteJSON replaces a file so that a crash leaves the old or the new one.
func WriteJSON(path string, value any) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(data, '\n'))
}

// WriteFile replaces a file so that a crash leaves the old or the new one.
func WriteFile(path string, data []byte) error {
	f, err := os.OpenFile(path+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return SyncFolder(filepath.Dir(path))
}

// SyncFolder makes the names in a folder durable.
func SyncFolder(path string) error {
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}
