// Package disk provides atomic writes of small files, free-space monitoring with a ballast file, and detection of stalled
// disk writes.
//
// # Guarantees
//
//   - After a crash, a replaced file has either its old or its new content. The new content is durable when the call
//     returns.
//
// # Non-guarantees
//
//   - The package does not interpret files or act on a full or stalled disk. The caller decides what to do.
package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// StartAnew is the advice given to an operator whose data directory is damaged or incomplete.
const StartAnew = "empty the directory and let the node join as a new node (for a single-node cluster, restore a backup into it)"

// HasContent reports whether a file exists and is not empty.
func HasContent(path string) (bool, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && info.Size() > 0, err
}

// ReadJSON decodes a file written by WriteJSON.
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

// WriteJSON encodes value as JSON and writes it with WriteFile.
func WriteJSON(path string, value any) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(data, '\n'))
}

// WriteFile replaces a file atomically and durably.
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

// SyncFolder makes the entries of a directory durable.
func SyncFolder(path string) error {
	folder, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}
