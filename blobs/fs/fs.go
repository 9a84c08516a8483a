// Package fs implements blobs.Store in a directory, which several nodes may share.
//
// # Guarantees
//
// The guarantees of package blobs hold. The bytes that Save, Close and Finish report have been synced to disk, including
// their directories. Writes to blobs.Objects are atomic. In addition:
//
//   - FS-1: A file has one writer at a time, which only appends. Bytes below a length that the metadata store accepted
//     therefore never change, even if the file is still open.
//   - FS-2: A file is sealed by removing its write permission after the last write. Only a sealed file of exactly the
//     accepted length becomes a layer directly. Otherwise its writer was interrupted, or is paused and may still append.
//   - FS-3: In an incremental upload, a writer that has closed its file leaves an empty token next to it. The attempt that
//     deletes the token may append to the file or seal it, if the file has exactly the accepted length. Any other attempt
//     starts a new piece. No timeout or lock is involved, so a paused writer never shares its file.
//   - FS-4: An incremental upload copies no bytes. If FS-2 does not apply, Finish creates a linked layer: a directory with
//     a hard link to each piece, whose name records the accepted length.
//   - FS-5: Without Progress.Incremental, every attempt creates a file and copies a small last piece to its start, and
//     Finish copies all pieces into a new file. Earlier releases can read these files.
//
// # Non-guarantees
//
//   - The store is only as reliable as the file system. It needs a mount that honors fsync and supports O_EXCL, link(2)
//     and flock(2) across nodes, and it does not survive the loss of that file system.
//   - Checksums are verified only when a small piece is resumed, and when pieces are copied.
//
// # Files
//
//	<root>/<epoch>/<upload>/<attempt>[.<n>]   one file per key
//	<root>/<key>.token                        the token of an unfinished upload's file
//	<root>/<key>/<offset>-<size>              the links of a linked layer, whose key ends in .101
//	<root>/_objects/<name>                    blobs.Objects; the first line holds the version
//	<root>/<name with a dash>                 blobs.Archive; the content only
//	<root>/_archive/<random>                  temporary files of Archive.Put and PutKey
package fs

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Config configures a Store.
type Config struct {
	// Root is the store's directory. Required. It is created if its parent exists. No other program may write below it.
	Root string
	// Existing prevents Open from creating Root. While the directory is missing, calls return blobs.ErrUnavailable, until
	// Store.Follow finds the directory or Store.Make creates it.
	Existing bool
	// MayHang lets Open with Existing succeed if the directory fails CheckResponds or is unavailable. Calls then return
	// blobs.ErrUnavailable until Store.Follow succeeds.
	MayHang bool
	// Perm is the mode of new directories; files get the same mode without execute bits. Default: 0750. Warning: nodes
	// that share a mount need read and write permission to resume each other's uploads.
	Perm os.FileMode
}

// Validate returns an error that identifies the first invalid field.
func (c Config) Validate() error {
	if c.Root == "" {
		return errors.New("fs: root must be set to a directory")
	}
	if (c.Perm != 0 && c.Perm&0o700 != 0o700) || c.Perm&^0o777 != 0 {
		return fmt.Errorf("fs: perm %#o: must be within 0700 to 0777 and give the owner all permissions", c.Perm)
	}
	return nil
}

// Store implements blobs.Store and blobs.Objects. It resolves paths through an os.Root, so that no key or symbolic link
// can escape the directory.
type Store struct {
	path string
	perm os.FileMode
	// current is the directory that path named when it was last resolved; see Follow.
	current atomic.Pointer[directory]
	// missing is the root of current while the directory does not exist.
	missing *os.Root
	// awaitsMount is true until a directory with Config.MayHang has responded once.
	awaitsMount atomic.Bool

	// mu guards synced, the set of epochs whose directory entry in the root is known to be durable.
	mu     sync.Mutex
	synced map[string]bool
}

// Open returns a Store for c.Root. It creates the directory as Make does, unless c.Existing is set.
func Open(_ context.Context, c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Perm == 0 {
		c.Perm = 0o750
	}
	missing, err := closedRoot()
	if err != nil {
		return nil, fmt.Errorf("open directory store %s: %w", c.Root, err)
	}
	s := &Store{path: c.Root, perm: c.Perm, missing: missing, synced: map[string]bool{}}
	s.current.Store(&directory{root: missing})
	if !c.Existing {
		return s, s.Make()
	}
	s.awaitsMount.Store(c.MayHang)
	_, err = s.Follow()
	opensLater := errors.Is(err, ErrMissing) || (c.MayHang && errors.Is(err, blobs.ErrUnavailable))
	if err != nil && !opensLater {
		return nil, fmt.Errorf("open directory store %s: %w", c.Root, err)
	}
	return s, nil
}

// Close releases the directory. It does not close the files of streams and writers that are still open.
func (s *Store) Close() error {
	return s.dir().Close()
}

// Open implements blobs.Store.
func (s *Store) Open(_ context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	f, size, err := s.openKey(key)
	if errors.Is(err, blobs.ErrCorrupt) && s.hasLinked(key) {
		return s.openLinked(key, offset, length)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", key, err)
	}
	return newStream(f, key, size, offset, length)
}

// newStream returns a stream over a range of f, which has size bytes. It closes f on error.
func newStream(f *os.File, key string, size, offset, length int64) (io.ReadCloser, error) {
	if offset < 0 || offset > size {
		_ = f.Close() // read-only
		return nil, fmt.Errorf("open %s: offset %d is outside its %d bytes", key, offset, size)
	}
	if length < 0 {
		length = size - offset
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		_ = f.Close() // the seek error takes precedence
		return nil, fmt.Errorf("open %s: %w", key, translateError(err))
	}
	return &stream{LimitedReader: io.LimitedReader{R: f, N: length}, f: f}, nil
}

// stream reads the next N bytes of a file.
type stream struct {
	io.LimitedReader
	f *os.File
}

func (r *stream) Read(p []byte) (int, error) {
	n, err := r.LimitedReader.Read(p)
	if errors.Is(err, io.EOF) && r.N > 0 {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

// SendFile implements blobs.FileSender. It copies from the file itself, because a connection uses sendfile(2) only if the
// file is wrapped in at most one io.LimitedReader.
func (r *stream) SendFile(w io.Writer, n int64) (int64, error) {
	n, err := io.CopyN(w, r.f, min(n, r.N))
	r.N -= n
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (r *stream) Close() error { return r.f.Close() }

// openKey opens the file of a key and returns its size. It rejects an invalid key, so that no other file can be opened.
func (s *Store) openKey(key string) (*os.File, int64, error) {
	if _, _, err := blobs.ParseKey(key); err != nil {
		return nil, 0, err
	}
	f, err := s.dir().Open(key)
	if err != nil {
		return nil, 0, translateError(err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("not a regular file: %w", blobs.ErrCorrupt)
	}
	if err != nil {
		_ = f.Close() // read-only
		return nil, 0, translateError(err)
	}
	return f, info.Size(), nil
}

// Stat implements blobs.Store.
func (s *Store) Stat(_ context.Context, key string) (int64, error) {
	if _, _, err := blobs.ParseKey(key); err != nil {
		return 0, fmt.Errorf("stat: %w", err)
	}
	info, err := s.currentInfo(key)
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, translateError(err))
	}
	size, err := s.sizeOf(key, info)
	if err != nil {
		return 0, fmt.Errorf("stat %s: %w", key, err)
	}
	return size, nil
}

// Delete implements blobs.Store. It also removes upload directories that become empty.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	var failed []error
	folders := map[string]bool{}
	for _, key := range keys {
		if ctx.Err() != nil {
			return errors.Join(append(failed, fmt.Errorf("delete: %w", context.Cause(ctx)))...)
		}
		if _, _, err := blobs.ParseKey(key); err != nil {
			failed = append(failed, fmt.Errorf("delete: %w", err))
			continue
		}
		if err := s.remove(key); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			failed = append(failed, fmt.Errorf("delete %s: %w", key, translateError(err)))
			continue
		}
		folders[path.Dir(key)] = true
	}
	for folder := range folders {
		_ = s.dir().Remove(folder) // fails unless empty; a concurrent writer recreates the directory
	}
	return errors.Join(failed...)
}

// AbortMultipart implements blobs.Store. It does nothing, because a directory has no multipart uploads.
func (s *Store) AbortMultipart(context.Context, string, string) error { return nil }

// Presign implements blobs.Store.
func (s *Store) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "", fmt.Errorf("presign %s: %w", key, blobs.ErrUnsupported)
}

// boundary is the spacing of the offsets at which a Save may end, in bytes.
const boundary = 8 << 20

// Boundary implements blobs.Store.
func (s *Store) Boundary(offset int64) int64 { return (offset/boundary + 1) * boundary }

// Reserve implements blobs.Store. It returns 0, because files have no part numbers.
func (s *Store) Reserve(blobs.Progress, int64) int32 { return 0 }

// translateError maps system errors to the errors of package blobs. Other errors are returned unchanged.
func translateError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrClosed):
		return fmt.Errorf("%w: its directory is missing or was replaced: %w", blobs.ErrUnavailable, err)
	case errors.Is(err, iofs.ErrNotExist):
		return fmt.Errorf("%w: %w", blobs.ErrNotFound, err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, syscall.EFBIG):
		return fmt.Errorf("%w: %w", blobs.ErrNoRoom, err)
	case errors.Is(err, syscall.EIO), errors.Is(err, syscall.ESTALE), errors.Is(err, syscall.ETIMEDOUT),
		errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: %w", blobs.ErrUnavailable, err)
	}
	return err
}
