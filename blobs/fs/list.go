package fs

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"iter"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

// List implements blobs.Store. It reads one directory at a time, so it may or may not see concurrent changes. It skips
// files whose paths are not valid keys.
func (s *Store) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		_, err := s.walk(ctx, "", 0, prefix, after, func(o blobs.Object) bool { return yield(o, nil) })
		if err != nil {
			yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, err))
		}
	}
}

// walk yields the files below folder in name order. That is also key order, because the only character in a key that
// sorts before a slash is the dot in its last element.
func (s *Store) walk(ctx context.Context, folder string, depth int, prefix, after string, yield func(blobs.Object) bool) (bool, error) {
	names, err := s.readNames(folder)
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		full := folder + name
		if depth < 2 {
			full += "/"
			if _, _, err := blobs.ParseKey(full + strings.Repeat("x/", 1-depth) + "x"); err != nil {
				continue // _objects, or an unrelated directory
			}
			if !mayContain(full, prefix) || (full < after && !strings.HasPrefix(after, full)) {
				continue
			}
			more, err := s.walk(ctx, full, depth+1, prefix, after, yield)
			if err != nil || !more {
				return more, err
			}
			continue
		}
		if !strings.HasPrefix(full, prefix) || full <= after {
			continue
		}
		if _, _, err := blobs.ParseKey(full); err != nil {
			continue
		}
		info, err := s.dir().Lstat(full)
		// The directory blobs.OldFolder parses as a key.
		if errors.Is(err, iofs.ErrNotExist) || (err == nil && info.IsDir() && !isLinked(full, info)) {
			continue
		}
		if err != nil {
			return false, translateError(err)
		}
		size, err := s.sizeOf(full, info)
		if err != nil && !errors.Is(err, blobs.ErrNotFound) { // a linked layer may be in the middle of its deletion
			return false, err
		}
		if !yield(blobs.Object{Key: full, Size: size, Modified: info.ModTime()}) {
			return false, nil
		}
	}
	return true, nil
}

// mayContain reports whether folder can contain keys that start with prefix.
func mayContain(folder, prefix string) bool {
	return strings.HasPrefix(folder, prefix) || strings.HasPrefix(prefix, folder)
}

// readNames returns the sorted names in folder, or none if it is missing or not a directory.
func (s *Store) readNames(folder string) ([]string, error) {
	d, err := s.dir().Open("./" + strings.TrimSuffix(folder, "/"))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, translateError(err)
	}
	defer func() { _ = d.Close() }() // read-only
	if info, err := d.Stat(); err != nil || !info.IsDir() {
		return nil, translateError(err)
	}
	names, err := d.Readdirnames(-1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, translateError(err)
	}
	slices.Sort(names)
	return names, nil
}

// ListMultiparts implements blobs.Store. It yields nothing.
func (s *Store) ListMultiparts(context.Context, string) iter.Seq2[blobs.Multipart, error] {
	return func(func(blobs.Multipart, error) bool) {}
}
