package fs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Archive implements blobs.Archive. Each object is a plain file under the root, so that any tool can copy a backup.
type Archive struct{ s *Store }

// Archive returns the archive in the store's directory.
func (s *Store) Archive() *Archive { return &Archive{s} }

// Put implements blobs.Archive. It syncs a temporary file and publishes it with link(2), which never overwrites.
func (a *Archive) Put(ctx context.Context, name string, body []byte) error {
	if err := blobs.ValidateArchived(name, body); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("put %s: %w", name, context.Cause(ctx))
	}
	if err := a.put(name, body); err != nil {
		return fmt.Errorf("put %s: %w", name, translateError(err))
	}
	return nil
}

func (a *Archive) put(name string, body []byte) (err error) {
	temp := archiveTempDir + "/" + rand.Text()
	f, err := a.s.createTemp(temp)
	if err != nil {
		return err
	}
	defer func() { _ = a.s.dir().Remove(temp) }() // on failure, a later Put removes it
	_, err = f.Write(body)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := a.s.dir().MkdirAll(path.Dir(name), a.s.perm); err != nil {
		return err
	}
	err = a.s.dir().Link(temp, name)
	if errors.Is(err, iofs.ErrNotExist) {
		// A concurrent Delete removed the directory while it was empty.
		err = errors.Join(a.s.dir().MkdirAll(path.Dir(name), a.s.perm), a.s.dir().Link(temp, name))
	}
	if errors.Is(err, iofs.ErrExist) {
		return blobs.ErrExists
	}
	for folder := path.Dir(name); err == nil; folder = path.Dir(folder) {
		if err = a.s.syncFolder(folder); folder == "." {
			break
		}
	}
	return err
}

// Get implements blobs.Archive.
func (a *Archive) Get(ctx context.Context, name string) ([]byte, error) {
	if err := blobs.ValidateArchiveName(name); err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("get %s: %w", name, context.Cause(ctx))
	}
	body, err := a.get(name)
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", name, translateError(err))
	}
	return body, nil
}

func (a *Archive) get(name string) ([]byte, error) {
	f, err := a.s.dir().Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(err, fmt.Errorf("not a regular file: %w", blobs.ErrCorrupt))
	}
	body, err := io.ReadAll(io.LimitReader(f, blobs.MaxArchived+1))
	if err == nil && len(body) > blobs.MaxArchived {
		err = fmt.Errorf("over %d bytes: %w", blobs.MaxArchived, blobs.ErrCorrupt)
	}
	return body, err
}

// List implements blobs.Archive. It reads one directory at a time, so it may or may not see concurrent changes.
func (a *Archive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		_, err := a.walk(ctx, "", prefix, after, func(o blobs.Object) bool { return yield(o, nil) })
		if err != nil {
			yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, err))
		}
	}
}

// walk yields the files below folder in the order of their full names. Directories therefore sort with a trailing slash.
func (a *Archive) walk(ctx context.Context, folder, prefix, after string, yield func(blobs.Object) bool) (more bool, err error) {
	names, err := a.s.readNames(folder)
	if err != nil {
		return false, err
	}
	infos := make(map[string]os.FileInfo, len(names))
	for _, name := range names {
		if dir := folder + name + "/"; !mayContain(dir, prefix) || (dir <= after && !strings.HasPrefix(after, dir)) {
			continue // Neither a file nor a directory of this name is in the range, and Lstat is slow.
		}
		info, err := a.s.dir().Lstat(folder + name)
		if errors.Is(err, iofs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, translateError(err)
		}
		if info.IsDir() {
			name += "/"
		}
		if blobs.ValidateArchiveName(folder+strings.TrimSuffix(name, "/")) == nil {
			infos[name] = info
		}
	}
	for _, name := range slices.Sorted(maps.Keys(infos)) {
		full := folder + name
		more := true
		switch {
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case infos[name].IsDir():
			more, err = a.walk(ctx, full, prefix, after, yield)
		case infos[name].Mode().IsRegular() && strings.HasPrefix(full, prefix) && full > after:
			more = yield(blobs.Object{Key: full, Size: infos[name].Size(), Modified: infos[name].ModTime()})
		}
		if err != nil || !more {
			return false, err
		}
	}
	return true, nil
}

// Delete implements blobs.Archive. It also removes directories that become empty.
func (a *Archive) Delete(ctx context.Context, names ...string) error {
	var failed []error
	for _, name := range names {
		if ctx.Err() != nil {
			return errors.Join(append(failed, fmt.Errorf("delete %s: %w", name, context.Cause(ctx)))...)
		}
		if err := blobs.ValidateArchiveName(name); err != nil {
			failed = append(failed, fmt.Errorf("delete: %w", err))
			continue
		}
		if err := a.s.dir().Remove(name); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			failed = append(failed, fmt.Errorf("delete %s: %w", name, translateError(err)))
			continue
		}
		for folder := path.Dir(name); folder != "."; folder = path.Dir(folder) {
			if a.s.dir().Remove(folder) != nil { // fails unless the directory is empty
				break
			}
		}
	}
	return errors.Join(failed...)
}
