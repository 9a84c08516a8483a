package drill

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// volume is a directory that simulates a file system.
type volume string

// fillerFile is the file of harness.FillDisk. It simulates the data of another program, which only a remedy deletes.
const fillerFile = "filler"

func (r *pairRun) newVolume() volume {
	dir, err := os.MkdirTemp(r.dir, "volume")
	harness.Must(r.t, err)
	if r.fillsVolume() {
		harness.MountSmallDisk(r.t, dir, 8)
	}
	r.volumes = append(r.volumes, volume(dir))
	return volume(dir)
}

// mountPoint is the path at which a site expects a volume. It is a symbolic link, so that the test needs no privileges.
type mountPoint struct {
	path   string
	volume volume
	// config holds the settings of the store.
	config string
}

// mount returns a new mount point of a site, which shows v. On S3, it is a bucket in the directory of the gateway.
func (r *pairRun) mount(s *site, name string, v volume) mountPoint {
	directory := harness.Directory{Root: s.path(name)}
	m := mountPoint{directory.Root, v, directory.YAML()}
	if r.gateway != nil {
		bucket := *r.gateway
		bucket.Name = filepath.Base(s.dir) + "-" + name
		m = mountPoint{filepath.Join(bucket.Root, bucket.Name), v, bucket.YAML()}
	}
	m.show(s.t, v)
	return m
}

// show atomically makes v visible at the mount point.
func (m mountPoint) show(t *testing.T, v volume) {
	harness.Must(t, os.Symlink(string(v), m.path+".new"))
	harness.Must(t, os.Rename(m.path+".new", m.path))
}

// fileTree holds files and directories by their relative paths.
type fileTree map[string]treeEntry

type treeEntry struct {
	fs.FileInfo
	content []byte
	// attributes holds the extended attributes, in which the gateway keeps the ETag and the checksums of an object.
	attributes map[string][]byte
}

// find returns the path of a file with the content, or "".
func (f fileTree) find(content []byte) string {
	for name, entry := range f {
		if bytes.Equal(entry.content, content) {
			return name
		}
	}
	return ""
}

func (v volume) path(name string) string { return filepath.Join(string(v), name) }

// read returns the content of the volume, without the files that are deleted during the call.
func (v volume) read(t *testing.T) fileTree {
	tree := fileTree{}
	harness.Must(t, fs.WalkDir(os.DirFS(string(v)), ".", func(name string, d fs.DirEntry, err error) error {
		var entry treeEntry
		if err == nil {
			entry.FileInfo, err = d.Info()
		}
		if err == nil && (name == fillerFile || d.Type() == fs.ModeSocket) {
			return nil
		}
		if err == nil && !d.IsDir() {
			entry.content, err = os.ReadFile(v.path(name))
		}
		if err == nil && !d.IsDir() && *mistakesStore == "s3" {
			entry.attributes, err = readAttributes(v.path(name))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		tree[name] = entry
		return err
	}))
	return tree
}

// readAttributes returns the extended attributes that programs have set on a file.
func readAttributes(path string) (map[string][]byte, error) {
	buffer := make([]byte, 4096)
	size, err := syscall.Listxattr(path, buffer)
	if err != nil {
		return nil, err
	}
	attributes := map[string][]byte{}
	for name := range strings.SplitSeq(string(buffer[:size]), "\x00") {
		if !strings.HasPrefix(name, "user.") {
			continue
		}
		size, err := syscall.Getxattr(path, name, buffer)
		if err != nil {
			return nil, err
		}
		attributes[name] = bytes.Clone(buffer[:size])
	}
	return attributes, nil
}

// replace replaces the content of the volume. A full volume stays full.
func (v volume) replace(t *testing.T, tree fileTree) {
	harness.Must(t, os.MkdirAll(string(v), 0o700))
	old, err := os.ReadDir(string(v))
	harness.Must(t, err)
	for _, entry := range old {
		harness.Must(t, os.RemoveAll(v.path(entry.Name())))
		if entry.Name() == fillerFile {
			defer harness.MustFillDisk(t, string(v), 0)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		entry := tree[name]
		if entry.IsDir() {
			harness.Must(t, os.MkdirAll(v.path(name), entry.Mode().Perm()))
			continue
		}
		harness.Must(t, os.WriteFile(v.path(name), entry.content, entry.Mode().Perm()))
		for attribute, value := range entry.attributes {
			harness.Must(t, syscall.Setxattr(v.path(name), attribute, value, 0))
		}
		harness.Must(t, os.Chtimes(v.path(name), time.Time{}, entry.ModTime()))
	}
}

// corrupt flips one byte of a file, and keeps its size, mode and time.
func (v volume) corrupt(t *testing.T, name string, entry treeEntry) {
	harness.Must(t, os.Chmod(v.path(name), 0o600))
	f, err := os.OpenFile(v.path(name), os.O_WRONLY, 0)
	harness.Must(t, err)
	offset := len(entry.content) - 1
	_, err = f.WriteAt([]byte{^entry.content[offset]}, int64(offset))
	harness.Must(t, errors.Join(err, f.Chmod(entry.Mode().Perm()), f.Close(), os.Chtimes(v.path(name), time.Time{}, entry.ModTime())))
}
