package fs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// writeBuffer is the size of each writer's buffer, in bytes. The larger writes of a fast upload bypass it.
	writeBuffer = 64 << 10
	// An early sync starts after at least this many new bytes. The step grows with the attempt, so large layers need fewer syncs.
	minSyncStep, maxSyncStep = 1 << 20, 8 << 20
	// maxPieces limits the pieces of an upload, to keep its record in the metadata store small.
	maxPieces = 4096
	// A resuming attempt copies the last piece if it is below a threshold (FS-5). The threshold doubles from smallPiece
	// to bigPiece bytes as the number of pieces grows, so maxPieces pieces hold at least 120 GiB with any chunk size.
	smallPiece, bigPiece = 4 << 20, 32 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// writer implements blobs.Writer. It appends to a file that it has created or claimed.
//
//	open ── Write, Save ──► open ── Close ──► sealed, or released for the next attempt
//	  └────── error, Abandon ──► abandoned (the bytes are garbage unless a Save was accepted)
type writer struct {
	s       *Store
	attempt blobs.Attempt
	base    blobs.Progress // the bytes that precede the file
	key     string         // the file's key
	f       *os.File
	buf     *bufio.Writer
	err     error // the first error; nothing is written or saved after it
	// size and sum are the file's length and CRC-32C. lastBoundary holds their values at the last Boundary.
	size         int64
	sum          uint32
	lastBoundary mark
	// synced is the number of durable bytes in the file. If it is positive, the file's directories are durable too.
	synced int64
	// reported is the highest length of the file that the metadata store may have accepted.
	reported int64
	// earlySyncs runs one early sync at a time, and keeps the first error. The last began after earlyFrom bytes of the attempt.
	earlySyncs errgroup.Group
	earlyFrom  int64
}

// mark is a position in the file at which a Save may end, with the checksum up to there.
type mark struct {
	size int64
	sum  uint32
}

// Writer implements blobs.Store. It continues the last piece of a.From if it can (FS-3), and otherwise creates a file.
func (s *Store) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	if err := a.Validate(); err != nil {
		return nil, err
	}
	if len(a.From.Parts) > 0 {
		return nil, fmt.Errorf("resume %s: a directory store has no parts", a.Key(0))
	}
	f, err := s.claimLastPiece(ctx, a.From)
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", a.Key(0), err)
	}
	w := &writer{s: s, attempt: a, base: a.From, key: a.Key(0)}
	w.earlySyncs.SetLimit(1)
	if f != nil {
		last := w.popLastPiece()
		w.key, w.size, w.sum, w.synced, w.reported = last.Key, last.Size, last.CRC32C, last.Size, last.Size
		w.f, w.buf = f, bufio.NewWriterSize(f, bufferSize(a))
		return w, nil
	}
	if len(a.From.Pieces) >= maxPieces {
		return nil, fmt.Errorf("resume %s: %w: %w: its chunks are in %d files", w.key, blobs.ErrNoRoom, blobs.ErrTooLarge, maxPieces)
	}
	if f, err = s.create(w.key); err != nil {
		return nil, fmt.Errorf("begin %s: %w", w.key, err)
	}
	w.f, w.buf = f, bufio.NewWriterSize(f, bufferSize(a))
	if err := w.mergeLastPiece(ctx); err != nil {
		w.Abandon()
		return nil, fmt.Errorf("resume %s: %w", w.key, err)
	}
	return w, nil
}

// bufferSize returns the size of an attempt's buffer. A small push needs no full buffer.
func bufferSize(a blobs.Attempt) int {
	if a.Length < 0 {
		return writeBuffer
	}
	return int(min(writeBuffer, max(a.Length, 4<<10)))
}

// popLastPiece removes the last piece from base and returns it.
func (w *writer) popLastPiece() blobs.Piece {
	n := len(w.base.Pieces) - 1
	last := w.base.Pieces[n]
	w.base.Pieces, w.base.Size = w.base.Pieces[:n], w.base.Size-last.Size
	return last
}

// create creates the file for a new key, and its directories. It retries if a concurrent Delete removes the directory in
// between.
func (s *Store) create(key string) (*os.File, error) {
	for range 10 {
		if err := s.mkdir(path.Dir(path.Dir(key))); err != nil {
			return nil, translateError(err)
		}
		if err := s.mkdir(path.Dir(key)); err != nil {
			if errors.Is(err, iofs.ErrNotExist) {
				continue
			}
			return nil, translateError(err)
		}
		f, err := s.dir().OpenFile(key, os.O_CREATE|os.O_EXCL|os.O_RDWR, s.perm&0o666)
		if errors.Is(err, iofs.ErrNotExist) {
			continue
		}
		if errors.Is(err, iofs.ErrExist) {
			return nil, fmt.Errorf("%w: keys are never used twice: %w", blobs.ErrExists, err)
		}
		return f, translateError(err)
	}
	return nil, fmt.Errorf("its directory was removed repeatedly: %w", blobs.ErrUnavailable)
}

// mergeLastPiece verifies a small last piece (BLOB-6) and copies it to the start of the file (FS-5).
func (w *writer) mergeLastPiece(ctx context.Context) error {
	n := len(w.base.Pieces)
	if n == 0 || w.base.Incremental {
		return nil
	}
	last := w.base.Pieces[n-1]
	if last.Size >= min(int64(smallPiece)<<(n/64), bigPiece) {
		return w.s.statPiece(last)
	}
	return w.s.copyPiece(ctx, w, w.popLastPiece())
}

// statPiece detects a missing or truncated piece before the upload continues.
func (s *Store) statPiece(p blobs.Piece) error {
	size, err := s.Stat(context.Background(), p.Key)
	if err == nil && size < p.Size {
		err = fmt.Errorf("piece %s has %d bytes, the metadata records %d: %w", p.Key, size, p.Size, blobs.ErrCorrupt)
	}
	return err
}

// copyPiece copies the piece to w and verifies its checksum.
func (s *Store) copyPiece(ctx context.Context, w io.Writer, p blobs.Piece) error {
	f, size, err := s.openKey(p.Key)
	if err != nil {
		return fmt.Errorf("piece %s: %w", p.Key, err)
	}
	defer func() { _ = f.Close() }() // read-only
	if size < p.Size {
		return fmt.Errorf("piece %s has %d bytes, the metadata records %d: %w", p.Key, size, p.Size, blobs.ErrCorrupt)
	}
	buf := make([]byte, min(1<<20, p.Size))
	sum := uint32(0)
	for rest := p.Size; rest > 0; { // stop at p.Size, because a paused writer may have appended more (FS-1)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n, err := io.ReadFull(f, buf[:min(rest, int64(len(buf)))])
		if err != nil {
			return fmt.Errorf("piece %s: %w", p.Key, translateError(err))
		}
		sum = crc32.Update(sum, castagnoli, buf[:n])
		if _, err := w.Write(buf[:n]); err != nil {
			return err
		}
		rest -= int64(n)
	}
	if sum != p.CRC32C {
		return fmt.Errorf("piece %s: CRC-32C is %08x, the metadata records %08x: %w", p.Key, sum, p.CRC32C, blobs.ErrCorrupt)
	}
	return nil
}

func (w *writer) Write(b []byte) (int, error) {
	total := 0
	for len(b) > 0 && w.err == nil {
		next := w.s.Boundary(w.base.Size + w.size)
		chunk := b[:min(int64(len(b)), next-w.base.Size-w.size)]
		n, err := w.buf.Write(chunk)
		total += n
		w.size += int64(n)
		w.sum = crc32.Update(w.sum, castagnoli, chunk[:n])
		if err != nil {
			w.fail(err)
			break
		}
		if w.base.Size+w.size == next {
			w.lastBoundary = mark{size: w.size, sum: w.sum}
		}
		b = b[n:]
	}
	if w.err != nil {
		return total, fmt.Errorf("write %s: %w", w.key, w.err)
	}
	w.syncEarly()
	return total, nil
}

// syncEarly starts a sync in the background, so that the disk works while more bytes are received and hashed. It only shortens the
// sync of the next Save or Close, and does not replace it.
func (w *writer) syncEarly() {
	written := w.base.Size + w.size - w.attempt.From.Size
	step := min(max(written/8, minSyncStep), maxSyncStep)
	endsSoon := w.attempt.Length >= 0 && w.attempt.Length-written < minSyncStep/2
	if written-w.earlyFrom < step || endsSoon {
		return
	}
	if w.earlySyncs.TryGo(w.f.Sync) {
		w.earlyFrom = written
	}
}

// fail ends the attempt and records its first error. After a failed write or fsync the end of the file is undefined, and
// a second fsync may wrongly succeed.
func (w *writer) fail(err error) {
	if w.err == nil {
		w.err = translateError(err)
	}
	_ = w.earlySyncs.Wait() // nothing more is reported as durable
	if errors.Is(w.err, blobs.ErrNoRoom) {
		_ = w.f.Truncate(w.reported) // on failure, garbage collection frees the space
	}
	remove := w.synced == 0 && !w.isReplaced() // never saved, so the metadata store does not reference it
	_ = w.f.Close()                            // the first error takes precedence
	if remove {
		_ = w.s.dir().Remove(w.key) // on failure, the orphan sweep removes it
	}
}

// isReplaced reports whether PutKey has published another file under the writer's key. A region does that with a committed layer
// if the upload's own write to that region hangs.
func (w *writer) isReplaced() bool {
	current, err := w.s.currentInfo(w.key)
	if err != nil || !isSealed(current) {
		return false
	}
	own, err := w.f.Stat()
	return err != nil || !os.SameFile(own, current)
}

func (w *writer) Save(context.Context) (blobs.Progress, error) {
	if w.err != nil {
		return blobs.Progress{}, fmt.Errorf("save %s: %w", w.key, w.err)
	}
	if w.base.Size+w.lastBoundary.size <= w.attempt.From.Size {
		return w.attempt.From, nil
	}
	if err := w.sync(w.lastBoundary.size); err != nil {
		return blobs.Progress{}, fmt.Errorf("save %s: %w", w.key, err)
	}
	w.reported = w.lastBoundary.size
	return w.progress(w.lastBoundary), nil
}

// sync makes the first size bytes of the file, and its directory entry, durable.
func (w *writer) sync(size int64) error {
	if w.synced >= size && size > 0 {
		return nil
	}
	flushed := w.size
	err := w.buf.Flush()
	switch {
	case err != nil:
	case w.synced == 0:
		err = syncConcurrently(w.f.Sync, func() error { return w.s.syncFolders(w.key) })
	default:
		err = w.f.Sync()
	}
	err = cmp.Or(err, w.earlySyncs.Wait()) // the kernel reports a failed write to only one sync
	if err != nil {
		w.fail(err)
		return w.err
	}
	w.synced = flushed
	return nil
}

func (w *writer) progress(m mark) blobs.Progress {
	p := w.base
	p.Pieces = append(slices.Clone(w.base.Pieces), blobs.Piece{Key: w.key, Size: m.size, CRC32C: m.sum})
	p.Size += m.size
	return p
}

// errEnded is returned after Close or Abandon.
var errEnded = errors.New("the attempt has ended")

func (w *writer) Close(context.Context) (blobs.Progress, error) {
	if w.err != nil {
		return blobs.Progress{}, fmt.Errorf("close %s: %w", w.key, w.err)
	}
	if w.base.Size+w.size == w.attempt.From.Size { // no new bytes, so the file is not needed
		w.Abandon()
		return w.attempt.From, nil
	}
	// Finish seals a claimed file, because only the owner of a file can.
	seal := !w.base.Incremental || (w.attempt.Last && w.key == w.attempt.Key(0))
	err := w.buf.Flush()
	if err == nil && seal {
		err = w.f.Chmod(w.s.perm & 0o444) // FS-2
	}
	if err == nil {
		err = w.sync(w.size + 1) // force a sync, to make the seal durable
	}
	if err != nil {
		w.fail(err)
		return blobs.Progress{}, fmt.Errorf("close %s: %w", w.key, w.err)
	}
	w.err = errEnded
	if err := w.f.Close(); err != nil {
		return blobs.Progress{}, fmt.Errorf("close %s: %w", w.key, translateError(err))
	}
	if !seal {
		w.s.release(w.key)
	}
	return w.progress(mark{size: w.size, sum: w.sum}), nil
}

// Abandon removes the bytes that no Save has reported, so that the next attempt can continue an incremental upload's file.
func (w *writer) Abandon() {
	switch {
	case w.err != nil:
	case !w.base.Incremental || w.reported == 0:
		w.fail(errEnded)
	default:
		w.err = errEnded
		err := errors.Join(w.earlySyncs.Wait(), w.f.Truncate(w.reported), w.f.Close())
		if err == nil { // otherwise the next attempt starts a new piece
			w.s.release(w.key)
		}
	}
}

// mkdir creates a directory unless it already exists.
func (s *Store) mkdir(name string) error {
	err := s.dir().Mkdir(name, s.perm)
	if errors.Is(err, iofs.ErrExist) {
		return nil
	}
	return err
}

// syncFolders makes a file's path durable by syncing the upload's directory, the epoch's directory and the root.
func (s *Store) syncFolders(key string) error {
	upload := path.Dir(key)
	epoch := path.Dir(upload)
	err := syncConcurrently(func() error { return s.syncFolder(upload) }, func() error { return s.syncFolder(epoch) })
	if errors.Is(err, iofs.ErrNotExist) { // the file was just written, so Follow must have switched directories
		return fmt.Errorf("%w: the directory was replaced while %s was written", blobs.ErrUnavailable, key)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.synced[epoch] {
		return nil
	}
	if err := s.syncFolder("."); err != nil {
		return err
	}
	s.synced[epoch] = true
	return nil
}

// syncConcurrently runs two syncs in parallel, so that one journal commit or disk flush can serve both. Their order does
// not matter, because a key is not referenced until all its syncs have finished.
func syncConcurrently(first, second func() error) error {
	var g errgroup.Group
	g.Go(second)
	err := first()
	return cmp.Or(err, g.Wait())
}

func (s *Store) syncFolder(name string) error {
	d, err := s.dir().Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
