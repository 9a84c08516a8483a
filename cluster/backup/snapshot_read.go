package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// source reads whole files of one snapshot. A missing file is reported as a FileError that wraps ErrMissing.
type source interface {
	get(ctx context.Context, file string, limit int64) ([]byte, error)
	// fullName returns the file's complete name, for errors.
	fullName(file string) string
	io.Closer
}

// Snapshot is an open full snapshot with a verified manifest. It must be closed.
type Snapshot struct {
	source   source
	copies   []source // see Fallback
	manifest *Manifest
	sha256   []byte
	size     int64
	log      *Log
	selector Selector
}

// open reads and checks the manifest.
func open(ctx context.Context, from source) (*Snapshot, error) {
	body, err := from.get(ctx, manifestName, maxManifest)
	if err != nil {
		return nil, fmt.Errorf("open backup: %w", err)
	}
	m, err := decodeManifest(from.fullName(manifestName), body)
	if err != nil {
		return nil, fmt.Errorf("open backup: %w", err)
	}
	sum := sha256.Sum256(body)
	return &Snapshot{source: from, manifest: m, sha256: sum[:], size: m.Stored() + int64(len(body))}, nil
}

// Manifest returns the snapshot's manifest. The caller must not modify it.
func (s *Snapshot) Manifest() *Manifest { return s.manifest }

// SHA256 returns the checksum of manifest.json, which is also stored in the backup's record.
func (s *Snapshot) SHA256() []byte { return s.sha256 }

// Size returns the stored size of the snapshot, in bytes.
func (s *Snapshot) Size() int64 { return s.size }

// Log returns the archived log of the same incarnation, or nil for a snapshot file.
func (s *Snapshot) Log() *Log { return s.log }

// Close closes the underlying file, if any.
func (s *Snapshot) Close() error { return s.source.Close() }

// Rows returns the export stream of the state, which is the input of meta.Import. Each chunk is verified before any of
// its bytes are returned, and the first problem ends the stream with a FileError (BACKUP-3). It keeps one chunk and one
// compression window in memory (BACKUP-4). ctx applies to all reads. The caller must close the stream.
func (s *Snapshot) Rows(ctx context.Context) io.ReadCloser {
	chunks := &chunkReader{ctx: ctx, s: s}
	plain, err := zstd.NewReader(chunks,
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(2*compressionWindow))
	return &rowsReader{s: s, chunks: chunks, plain: plain, err: err}
}

// Verify reads the whole snapshot and checks all checksums, including that of the export stream (BACKUP-1). If progress
// is not nil, it is called with the number of bytes read so far, out of Manifest().Size.
func (s *Snapshot) Verify(ctx context.Context, progress func(read int64)) error {
	rows := s.Rows(ctx)
	defer func() { _ = rows.Close() }() // read-only, so the error does not matter
	sum, buf := sha256.New(), make([]byte, 1<<18)
	var tail []byte // the last bytes read; the stream ends with the checksum of everything before it
	for done := int64(0); ; {
		n, err := rows.Read(buf)
		tail = append(tail, buf[:n]...)
		if over := len(tail) - sha256.Size; over > 0 {
			sum.Write(tail[:over])
			tail = append(tail[:0], tail[over:]...)
		}
		done += int64(n)
		if progress != nil && n > 0 {
			progress(done)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("verify backup: %w", err)
		}
	}
	if !bytes.Equal(tail, sum.Sum(nil)) {
		mismatch := fileError(s.source.fullName(manifestName), ErrAltered, "the checksum of all rows does not match")
		return fmt.Errorf("verify backup: %w", mismatch)
	}
	return nil
}

// rowsReader decompresses the chunks and checks the length against the manifest.
type rowsReader struct {
	s      *Snapshot
	chunks *chunkReader
	plain  *zstd.Decoder
	read   int64
	err    error
}

func (r *rowsReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.plain.Read(p)
	r.read += int64(n)
	size, file := r.s.manifest.Size, r.s.source.fullName(manifestName)
	switch {
	case r.chunks.err != nil && !errors.Is(r.chunks.err, io.EOF):
		err = r.chunks.err // This error names the chunk.
	case r.read > size:
		n, err = 0, fileError(file, ErrAltered, "its chunks hold more than the declared %d bytes", size)
	case errors.Is(err, io.EOF) && r.read < size:
		err = fileError(file, ErrAltered, "its chunks hold %d of the declared %d bytes", r.read, size)
	case err != nil && !errors.Is(err, io.EOF):
		err = fileError(file, ErrAltered, "its chunks cannot be decompressed: %v", err)
	}
	r.err = err
	return n, err
}

func (r *rowsReader) Close() error {
	if r.plain != nil {
		r.plain.Close()
	}
	if r.err == nil {
		r.err = errors.New("the stream is closed")
	}
	return nil
}

// chunkReader reads the chunks as one stream, verifying each chunk first.
type chunkReader struct {
	ctx  context.Context // the context of the call of Rows
	s    *Snapshot
	next int
	rest []byte
	err  error
}

func (c *chunkReader) Read(p []byte) (int, error) {
	for len(c.rest) == 0 && c.err == nil {
		if c.next == len(c.s.manifest.Chunks) {
			c.err = io.EOF
			break
		}
		c.rest, c.err = c.s.readChunk(c.ctx, c.s.manifest.Chunks[c.next])
		c.next++
	}
	if c.err != nil {
		return 0, c.err
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// readChunk reads a chunk and verifies it against the manifest.
func (s *Snapshot) readChunk(ctx context.Context, c Chunk) ([]byte, error) {
	return firstIntact(ctx, s.source, s.copies, func(from source) ([]byte, error) { return readChunkFrom(ctx, from, c) })
}

func readChunkFrom(ctx context.Context, from source, c Chunk) ([]byte, error) {
	body, err := from.get(ctx, c.Name, c.Size+1)
	if err != nil {
		return nil, err
	}
	file := from.fullName(c.Name)
	if int64(len(body)) < c.Size {
		return nil, fileError(file, ErrTruncated, "it has %d bytes of %d", len(body), c.Size)
	}
	sum := sha256.Sum256(body)
	if int64(len(body)) != c.Size || hex.EncodeToString(sum[:]) != c.SHA256 {
		return nil, fileError(file, ErrAltered, "its SHA-256 differs from the manifest's")
	}
	return body, nil
}
