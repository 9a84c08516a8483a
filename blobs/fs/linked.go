package fs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// linkedObject is the number of the attempt's object that linkPieces creates (FS-4). No other key can be a directory, which
	// keeps Delete away from directories that only look like keys, such as blobs.OldFolder.
	linkedObject = maxJoins + 1
	// wholeFile is the name of a file that replaces all links of a linked layer.
	wholeFile = "whole"
)

// isLinked reports whether key, whose file has the given information, is a linked layer.
func isLinked(key string, info iofs.FileInfo) bool {
	return info.IsDir() && strings.HasSuffix(key, "."+strconv.Itoa(linkedObject))
}

func (s *Store) hasLinked(key string) bool {
	info, err := s.dir().Lstat(key)
	return err == nil && isLinked(key, info)
}

// linkName returns the name of the link that holds size bytes of a layer from offset. Names sort by offset.
func linkName(offset, size int64) string { return fmt.Sprintf("%019d-%d", offset, size) }

// linkPieces makes the pieces of p a linked layer of the attempt, without copying them (FS-4). It is idempotent.
func (s *Store) linkPieces(ctx context.Context, attempt blobs.Name, p blobs.Progress) (key string, err error) {
	key = attempt.Key(linkedObject)
	if err := s.mkdir(key); err != nil {
		return "", translateError(err)
	}
	var offset int64
	for i, piece := range p.Pieces {
		if err := cmp.Or(context.Cause(ctx), s.statPiece(piece)); err != nil {
			return "", err
		}
		if err := s.dir().Link(piece.Key, key+"/"+linkName(offset, piece.Size)); err != nil && !errors.Is(err, iofs.ErrExist) {
			return "", fmt.Errorf("piece %s: %w", piece.Key, translateError(err))
		}
		offset += piece.Size
		if i < len(p.Pieces)-1 {
			s.trim(piece)
		}
	}
	return key, translateError(syncConcurrently(func() error { return s.syncFolder(key) }, func() error { return s.syncFolders(key) }))
}

// trim frees the bytes that an interrupted attempt left after a piece. The metadata store must have accepted a later
// piece, because only then can this one no longer grow. Errors are ignored, because those bytes are never read.
func (s *Store) trim(p blobs.Piece) {
	f, err := s.dir().OpenFile(p.Key, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	if info, err := f.Stat(); err == nil && info.Size() > p.Size && !isSealed(info) {
		_ = f.Truncate(p.Size)
	}
	_ = f.Close()
}

// segment is a file that holds a range of a linked layer at its start. The file may be longer.
type segment struct {
	path string
	size int64
}

// segments returns the files of a linked layer and their total size. Like a truncated file, a layer with a missing or
// short segment ends there.
func (s *Store) segments(key string) (all []segment, size int64, err error) {
	names, err := s.readNames(key)
	if err != nil {
		return nil, 0, err
	}
	if slices.Contains(names, wholeFile) {
		names = []string{wholeFile}
	}
	for _, name := range names {
		_, length, _ := strings.Cut(name, "-")
		n, _ := strconv.ParseInt(length, 10, 64) // the comparison below rejects other names
		if name != wholeFile && (n <= 0 || name != linkName(size, n)) {
			continue
		}
		info, err := s.dir().Lstat(key + "/" + name)
		if err != nil {
			return nil, 0, translateError(err)
		}
		if name == wholeFile || info.Size() < n {
			n = info.Size()
		}
		all, size = append(all, segment{key + "/" + name, n}), size+n
	}
	return all, size, nil
}

// sizeOf returns the size of the object at key, whose file has the given information.
func (s *Store) sizeOf(key string, info iofs.FileInfo) (int64, error) {
	if !isLinked(key, info) {
		return info.Size(), nil
	}
	_, size, err := s.segments(key)
	return size, err
}

// remove deletes the object at key, with its token.
func (s *Store) remove(key string) error {
	_ = s.dir().Remove(key + tokenSuffix) // usually absent
	err := s.dir().Remove(key)
	if err != nil && s.hasLinked(key) {
		return s.dir().RemoveAll(key)
	}
	return err
}

// replace atomically makes the file temp the object at key. A file cannot replace a directory, so it is moved into a
// linked layer, where it takes precedence over the links.
func (s *Store) replace(temp, key string) error {
	if !s.hasLinked(key) {
		return s.dir().Rename(temp, key)
	}
	links, err := s.readNames(key)
	if err != nil {
		return err
	}
	if err := errors.Join(s.dir().Rename(temp, key+"/"+wholeFile), s.syncFolder(key)); err != nil {
		return err
	}
	for _, name := range links {
		if name != wholeFile {
			_ = s.dir().Remove(key + "/" + name) // on failure, it is deleted with the layer
		}
	}
	return nil
}

// openLinked implements Open for a linked layer.
func (s *Store) openLinked(key string, offset, length int64) (io.ReadCloser, error) {
	all, size, err := s.segments(key)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, err)
	}
	if offset < 0 || offset > size {
		return nil, fmt.Errorf("open %s: offset %d is outside its %d bytes", key, offset, size)
	}
	if length < 0 {
		length = size - offset
	}
	for len(all) > 0 && offset >= all[0].size {
		offset, all = offset-all[0].size, all[1:]
	}
	return &linkedStream{s: s, next: all, skip: offset, remaining: length}, nil
}

// linkedStream reads a range of a linked layer. It keeps one segment open at a time.
type linkedStream struct {
	s *Store
	// next holds the segments after current. skip is the offset in next[0] at which the range continues.
	next    []segment
	skip    int64
	current *stream
	// remaining is the number of bytes of the range after current.
	remaining int64
}

// advance opens the next segment if the current one is exhausted. It returns io.EOF at the end of the range.
func (r *linkedStream) advance() error {
	switch {
	case r.current != nil && r.current.N > 0:
		return nil
	case r.remaining == 0:
		return io.EOF
	case len(r.next) == 0:
		return io.ErrUnexpectedEOF
	}
	_ = r.Close() // read-only
	seg := r.next[0]
	f, err := r.s.dir().Open(seg.path)
	if err != nil {
		return fmt.Errorf("open %s: %w", seg.path, translateError(err))
	}
	n := min(r.remaining, seg.size-r.skip)
	if _, err := f.Seek(r.skip, io.SeekStart); err != nil {
		_ = f.Close() // the seek error takes precedence
		return fmt.Errorf("open %s: %w", seg.path, translateError(err))
	}
	r.current = &stream{LimitedReader: io.LimitedReader{R: f, N: n}, f: f}
	r.next, r.skip, r.remaining = r.next[1:], 0, r.remaining-n
	return nil
}

func (r *linkedStream) Read(p []byte) (int, error) {
	if err := r.advance(); err != nil {
		return 0, err
	}
	return r.current.Read(p)
}

// SendFile implements blobs.FileSender. It leaves read errors to the next Read.
func (r *linkedStream) SendFile(w io.Writer, n int64) (sent int64, err error) {
	for sent < n && r.advance() == nil {
		m, err := r.current.SendFile(w, n-sent)
		sent += m
		if err != nil || m == 0 {
			return sent, err
		}
	}
	return sent, nil
}

func (r *linkedStream) Close() (err error) {
	if r.current != nil {
		err, r.current = r.current.Close(), nil
	}
	return err
}
