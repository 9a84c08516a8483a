package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// noGroup makes the files readable only by their owner.
const noGroup = -1

// nodesGroup returns the ID of the group "pontoon", which the systemd unit runs the node with. It returns noGroup if the
// group does not exist, or if this process is not root and so may be unable to assign files to it.
func nodesGroup() int {
	if g, err := user.LookupGroup("pontoon"); err == nil && os.Geteuid() == 0 {
		if id, err := strconv.Atoi(g.Gid); err == nil {
			return id
		}
	}
	return noGroup
}

// checkAbsent returns ErrExists if any of the names exists in dir, even as a dangling symbolic link.
func checkAbsent(dir string, names ...string) error {
	var existing []string
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			existing = append(existing, name)
		}
	}
	if len(existing) > 0 {
		return fmt.Errorf("%s already contains %s: %w. Move away the files that no cluster uses, or choose another --dir",
			dir, strings.Join(existing, ", "), ErrExists)
	}
	return nil
}

// writeFiles writes all files. After an error, it removes those that it has written.
func writeFiles(dir string, files []file, group int) (err error) {
	var created []string
	defer func() {
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: run the command as root, or choose another --dir", err)
		}
		if err != nil {
			for _, path := range created {
				err = errors.Join(err, os.Remove(path))
			}
		}
	}()
	if err := makeDir(dir); err != nil {
		return err
	}
	for _, f := range files {
		out, err := os.OpenFile(filepath.Join(dir, f.name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return cmp.Or(checkAbsent(dir, f.name), err)
		}
		created = append(created, out.Name())
		_, err = out.Write(f.content)
		if err := errors.Join(err, f.setPermissions(out, group), out.Sync(), out.Close()); err != nil {
			return err
		}
	}
	return nil
}

// makeDir creates a directory that the node can read regardless of the umask. An existing directory is not changed.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// setPermissions lets the nodes' group read a file that nodes need. Files for clients or the load balancer become
// readable by everyone, unless they may hold a secret.
func (f file) setPermissions(out *os.File, group int) error {
	switch {
	case f.forNodes && group != noGroup:
		return errors.Join(out.Chown(-1, group), out.Chmod(0o640))
	case f.forNodes, f.name == keyFile, f.name == certificateFile: // the certificate file may include the key
		return nil
	}
	return out.Chmod(0o644)
}

// installFile creates a file atomically. It accepts an existing file with the same content, and never replaces a file.
func installFile(dir string, f file) error {
	path := filepath.Join(dir, f.name)
	partial := file{"." + f.name + ".partial", f.content, f.forNodes}
	partialPath := filepath.Join(dir, partial.name)
	_ = os.Remove(partialPath) // from an interrupted run; writeFiles reports if it still exists
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, f.content) {
		return nil
	}
	if err := writeFiles(dir, []file{partial}, nodesGroup()); err != nil {
		return err
	}
	err := os.Link(partialPath, path) // unlike a rename, this fails if the file exists
	if errors.Is(err, fs.ErrExist) {
		err = fmt.Errorf("%s differs from the cluster's file, and is never overwritten: move it away: %w", path, fs.ErrExist)
	}
	return errors.Join(err, os.Remove(partialPath), disk.SyncFolder(dir))
}
