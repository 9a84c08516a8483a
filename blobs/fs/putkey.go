package fs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/pontoon-registry/pontoon/blobs"
)

var _ blobs.KeyAppender = (*Store)(nil)

// PutKey implements blobs.KeyWriter. It syncs and seals a temporary file, and publishes it with rename(2).
func (s *Store) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	_, err := s.AppendKey(ctx, blobs.Segment{Key: key, Size: size, Length: size}, r)
	return err
}

// AppendKey implements blobs.KeyAppender. All segments share one temporary file, whose name is the result's MultipartID.
// A repeated segment with other bytes renames the file; see tempWriter.
func (s *Store) AppendKey(ctx context.Context, segment blobs.Segment, r io.Reader) (blobs.Progress, error) {
	if _, _, err := blobs.ParseKey(segment.Key); err != nil {
		return blobs.Progress{}, fmt.Errorf("put: %w", err)
	}
	p := blobs.Progress{
		Size:         min(segment.From.Size+segment.Length, segment.Size),
		MultipartKey: segment.Key,
		MultipartID:  segment.From.MultipartID,
	}
	if p.MultipartID == "" {
		p.MultipartID = rand.Text()
	}
	if err := s.appendKey(ctx, segment, &p, r); err != nil {
		if p.MultipartID != segment.From.MultipartID { // the caller does not know this file
			_ = s.DiscardKey(ctx, segment.Key, p) // on failure, a later call removes the file
		}
		return blobs.Progress{}, fmt.Errorf("put %s: %w", segment.Key, err)
	}
	return p, nil
}

// DiscardKey implements blobs.KeyAppender.
func (s *Store) DiscardKey(_ context.Context, key string, p blobs.Progress) error {
	if err := s.dir().Remove(tempOf(p)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("discard the unfinished copy of %s: %w", key, translateError(err))
	}
	return nil
}

// tempOf returns the temporary file of an unfinished object.
func tempOf(p blobs.Progress) string { return archiveTempDir + "/" + path.Base("/"+p.MultipartID) }

// appendKey writes a segment to the temporary file of p, up to p.Size. It may change p.MultipartID.
func (s *Store) appendKey(ctx context.Context, segment blobs.Segment, p *blobs.Progress, r io.Reader) error {
	f, err := s.openTemp(tempOf(*p), segment.From)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // Sync reports write errors, and the lock must last until the rename
	info, err := f.Stat()
	if err != nil {
		return translateError(err)
	}
	w := &tempWriter{s: s, f: f, p: p, offset: segment.From.Size, existing: info.Size()}
	if err := segment.CopyUntil(ctx, w, r, p.Size); err != nil {
		return err
	}
	if p.Size < segment.Size {
		return translateError(errors.Join(f.Sync(), s.syncFolder(archiveTempDir)))
	}
	if err := errors.Join(f.Chmod(s.perm&0o444), f.Sync()); err != nil {
		return translateError(err)
	}
	key, temp := segment.Key, tempOf(*p)
	publish := func() error { return errors.Join(s.dir().MkdirAll(path.Dir(key), s.perm), s.replace(temp, key)) }
	if err = publish(); errors.Is(err, iofs.ErrNotExist) { // A concurrent Delete removed the directory while it was empty.
		err = publish()
	}
	if err == nil {
		err = s.syncFolders(key)
	}
	return translateError(err)
}

// openTemp creates a temporary file, or reopens and locks that of the earlier segments.
func (s *Store) openTemp(temp string, from blobs.Progress) (*os.File, error) {
	if from.MultipartID == "" {
		f, err := s.createTemp(temp)
		return f, translateError(err)
	}
	f, err := s.dir().OpenFile(temp, os.O_RDWR, 0)
	if err != nil {
		return nil, translateError(err)
	}
	if err := s.takeTemp(f, temp, from.Size); err != nil {
		_ = f.Close() // nothing was written
		return nil, err
	}
	return f, nil
}

// takeTemp locks a temporary file and checks that it has at least size bytes. The lock prevents a paused process from writing
// to the file after another has published it.
func (s *Store) takeTemp(f *os.File, temp string, size int64) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return fmt.Errorf("another process is writing %s: %w", temp, blobs.ErrUnavailable)
	} else if err != nil {
		return fmt.Errorf("lock %s: %w", temp, err)
	}
	info, err := s.dir().Lstat(temp) // fails if the file was published before it was locked
	if err != nil {
		return translateError(err)
	}
	if info.Size() < size {
		return fmt.Errorf("%s has %d bytes, expected %d: %w", temp, info.Size(), size, blobs.ErrCorrupt)
	}
	return nil
}

// tempWriter writes a segment to the locked temporary file of p.
//
// A byte never changes while the file keeps its name, because the Progress and the hash of another writer may cover it. For
// example, a former leader may repeat a segment that the new leader has passed. If a byte differs, tempWriter renames the file
// first. The other writer then finds its segments missing, and cannot publish bytes that it has not verified.
type tempWriter struct {
	s *Store
	f *os.File
	p *blobs.Progress
	// offset is the position of the next byte. Earlier calls have written the bytes before existing.
	offset, existing int64
	// old is a buffer for those bytes.
	old []byte
}

// Write implements io.Writer. It translates the errors of the file, so that they can be told apart from those of the source.
func (w *tempWriter) Write(b []byte) (int, error) {
	if n := int(min(int64(len(b)), max(w.existing-w.offset, 0))); n > 0 {
		w.old = slices.Grow(w.old[:0], n)[:n]
		if _, err := w.f.ReadAt(w.old, w.offset); err != nil {
			return 0, translateError(err)
		}
		if !bytes.Equal(w.old, b[:n]) {
			if err := w.rename(); err != nil {
				return 0, translateError(err)
			}
		}
	}
	n, err := w.f.WriteAt(b, w.offset)
	w.offset += int64(n)
	return n, translateError(err)
}

// rename gives the file a name that no other writer knows, and removes its bytes from the current offset.
func (w *tempWriter) rename() error {
	renamed := *w.p
	renamed.MultipartID = rand.Text()
	if err := w.s.dir().Rename(tempOf(*w.p), tempOf(renamed)); err != nil {
		return err
	}
	*w.p, w.existing = renamed, w.offset
	if err := w.s.syncFolder(archiveTempDir); err != nil { // a crash must not restore the old name
		return err
	}
	return w.f.Truncate(w.offset)
}
