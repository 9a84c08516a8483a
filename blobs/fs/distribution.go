package fs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Old implements blobs.Old for the directory of a Distribution registry. Like Distribution, it follows symbolic links. It
// keeps nothing open, so it sees a new mount immediately.
type Old struct{ root string }

// OpenOld returns an Old for Distribution's rootdirectory. It does not access the file system.
func OpenOld(root string) *Old { return &Old{root} }

func (o *Old) path(key string) (string, error) {
	return filepath.Join(o.root, filepath.FromSlash(key)), blobs.ValidateOldKey(key)
}

// translateError returns ErrUnavailable instead of ErrNotFound if the whole directory is missing, so that an unmounted
// file system does not cause blobs to be marked lost.
func (o *Old) translateError(err error) error {
	if errors.Is(err, iofs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(o.root, blobs.OldFolder)); err != nil {
			return fmt.Errorf("%w: %s has no %s: %w", blobs.ErrUnavailable, o.root, blobs.OldFolder, ErrMissing)
		}
	}
	return translateError(err)
}

// Open implements blobs.Source.
func (o *Old) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	size, err := o.Stat(ctx, key) // before opening, because opening a FIFO would block forever
	if err != nil {
		return nil, err
	}
	path, _ := o.path(key) // Stat has validated the key
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, o.translateError(err))
	}
	return newStream(f, key, size, offset, length)
}

// Stat implements blobs.Source.
func (o *Old) Stat(_ context.Context, key string) (int64, error) {
	path, err := o.path(key)
	if err != nil {
		return 0, fmt.Errorf("stat: %w", err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, o.translateError(err))
	}
	if !info.Mode().IsRegular() {
		return 0, fmt.Errorf("stat %s: not a regular file: %w", key, blobs.ErrNotFound)
	}
	return info.Size(), nil
}

// Presign implements blobs.Source.
func (o *Old) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "", fmt.Errorf("presign %s: %w", key, blobs.ErrUnsupported)
}

// Delete implements blobs.Old. It also removes a file's directory if that becomes empty.
func (o *Old) Delete(ctx context.Context, keys ...string) error {
	var failed []error
	for _, key := range keys {
		if ctx.Err() != nil {
			return errors.Join(append(failed, fmt.Errorf("delete: %w", context.Cause(ctx)))...)
		}
		path, err := o.path(key)
		if err == nil {
			err = o.translateError(os.Remove(path))
		}
		if err != nil && !errors.Is(err, blobs.ErrNotFound) {
			failed = append(failed, fmt.Errorf("delete %s: %w", key, err))
			continue
		}
		if folder, err := os.Lstat(filepath.Dir(path)); err == nil && folder.IsDir() {
			_ = os.Remove(filepath.Dir(path)) // fails unless the directory is empty
		}
	}
	return errors.Join(failed...)
}

// List implements blobs.Source. It reads one directory at a time and skips directories that cannot contain matching keys.
func (o *Old) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		if _, err := o.walk(ctx, blobs.OldFolder, prefix, after, func(f blobs.Object) bool { return yield(f, nil) }); err != nil {
			yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, err))
		}
	}
}

func (o *Old) walk(ctx context.Context, folder, prefix, after string, yield func(blobs.Object) bool) (more bool, err error) {
	keys, err := o.children(folder, prefix)
	if err != nil {
		return false, err
	}
	for _, key := range keys {
		switch {
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case strings.HasSuffix(key, "/"):
			if !mayContain(key, prefix) || (key < after && !strings.HasPrefix(after, key)) {
				continue
			}
			if more, err := o.walk(ctx, key, prefix, after, yield); err != nil || !more {
				return more, err
			}
		case strings.HasPrefix(key, prefix) && key > after:
			info, err := os.Stat(filepath.Join(o.root, key))
			if err = o.translateError(err); err != nil && !errors.Is(err, blobs.ErrNotFound) {
				return false, err
			}
			if err == nil && info.Mode().IsRegular() && !yield(blobs.Object{Key: key, Size: info.Size(), Modified: info.ModTime()}) {
				return false, nil
			}
		}
	}
	return true, nil
}

// children returns the keys in folder in sorted order, with a trailing slash for directories. If prefix selects one
// subdirectory, it returns only that, so that looking up one tag does not read the names of all repositories.
func (o *Old) children(folder, prefix string) (keys []string, err error) {
	if rest, below := strings.CutPrefix(prefix, folder); below {
		if name, _, deeper := strings.Cut(rest, "/"); deeper && name != "" && name != "." && name != ".." {
			return []string{folder + name + "/"}, nil
		}
	}
	entries, err := os.ReadDir(filepath.Join(o.root, folder))
	if err = o.translateError(err); err != nil && !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, syscall.ENOTDIR) {
		return nil, err
	}
	for _, e := range entries {
		key, isDir := folder+e.Name(), e.IsDir()
		if e.Type()&iofs.ModeSymlink != 0 {
			info, err := os.Stat(filepath.Join(o.root, key))
			if err != nil { // a loop or an unmounted disk; skipping the link would hide its content
				//nolint:errorlint // must not match ErrNotExist
				return nil, fmt.Errorf("follow the link %s: %w: %v", key, blobs.ErrUnavailable, err)
			}
			isDir = info.IsDir()
		}
		if isDir {
			key += "/"
		}
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys, nil
}

// Link creates a hard link to a file of size bytes at the first key of the attempt to, and returns that key once it is
// durable. No data is copied, and the file keeps its owner and mode. Link fails across file systems, and if the system
// allows users to link only their own files.
func (s *Store) Link(ctx context.Context, from *Old, key string, size int64, to blobs.Name) (string, error) {
	if err := s.link(ctx, from, key, size, to); err != nil {
		return "", fmt.Errorf("link %s: %w", key, err)
	}
	return to.Key(0), nil
}

func (s *Store) link(ctx context.Context, from *Old, key string, size int64, to blobs.Name) error {
	if actual, err := from.Stat(ctx, key); err != nil || actual != size {
		return cmp.Or(err, fmt.Errorf("it has %d bytes, the metadata records %d: %w", actual, size, blobs.ErrCorrupt))
	}
	source, err := filepath.EvalSymlinks(filepath.Join(from.root, key))
	if err := cmp.Or(err, to.Validate()); err != nil {
		return translateError(err)
	}
	if err := cmp.Or(s.mkdir(to.Epoch), s.mkdir(to.Epoch+"/"+to.Upload)); err != nil {
		return translateError(err)
	}
	if err := os.Link(source, filepath.Join(s.path, to.Key(0))); err != nil {
		return translateError(err)
	}
	f, _, err := s.openKey(to.Key(0)) // through the directory in use, which s.path may no longer name
	if err != nil {
		return err
	}
	return translateError(errors.Join(f.Sync(), f.Close(), s.syncFolders(to.Key(0))))
}
