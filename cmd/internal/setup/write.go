package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
)

// noGroup leaves files to their owner alone.
const noGroup = -1

// nodesGroup is the group of the unit's user, if it is there and this process may give files to it.
func nodesGroup() int {
	if g, err := user.LookupGroup("pontoon"); err == nil && os.Geteuid() == 0 {
		if id, err := strconv.Atoi(g.Gid); err == nil {
			return id
		}
	}
	return noGroup
}

// absent answers ErrExists for the names that are taken, also by a link that leads nowhere.
func absent(dir string, names ...string) error {
	var taken []string
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			taken = append(taken, name)
		}
	}
	if len(taken) > 0 {
		return fmt.Errorf("%s already contains %s: %w. Move away the files that no cluster uses, or choose another --dir", dir, strings.Join(taken, ", "), ErrExists)
	}
	return nil
}

// write makes all files, or none.
func write(dir string, files []file, group int) (err error) {
	var made []string
	defer func() {
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: run setup as root, or choose another --dir", err)
		}
		if err != nil {
			for _, path := range made {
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
			return cmp.Or(absent(dir, f.name), err)
		}
		made = append(made, out.Name())
		_, err = out.Write(f.content)
		if err := errors.Join(err, f.share(out, group), out.Sync(), out.Close()); err != nil {
			return err
		}
	}
	return nil
}

// makeDir lets the node into a new folder whatever the umask is. One that is there stays as it is.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// share opens a file to the nodes' group if they need it, and to all if it is for clients or a balancer and no secret.
func (f file) share(out *os.File, group int) error {
	switch {
	case f.forNodes && group != noGroup:
		return errors.Join(out.Chown(-1, group), out.Chmod(0o640))
	case f.forNodes, f.name == keyFile, f.name == certificateFile: // which may have its key inside
		return nil
	}
	return out.Chmod(0o644)
}
