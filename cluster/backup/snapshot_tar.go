package backup

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	tarBlock = 512
	// tarTail is the length of the two zero blocks that end a tar file.
	tarTail = 2 * tarBlock
)

// WriteFile writes the state that v sees to w as a snapshot file. If progress is not nil, it is called with the number of
// bytes stored so far.
func WriteFile(ctx context.Context, v *meta.View, release string, w io.Writer, progress func(stored int64)) (*Written, error) {
	out := tarSink{tar.NewWriter(w)}
	written, err := write(ctx, v, release, out, progress)
	if err != nil {
		return nil, err
	}
	if err := out.w.Close(); err != nil {
		return nil, fmt.Errorf("write backup: %w", err)
	}
	return written, nil
}

type tarSink struct{ w *tar.Writer }

func (t tarSink) put(_ context.Context, file string, body []byte) error {
	if err := t.w.WriteHeader(tarHeader(file, int64(len(body)))); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	if _, err := t.w.Write(body); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

// tarHeader returns a header that does not depend on the node or the time (BACKUP-2).
func tarHeader(file string, size int64) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeReg, Name: file, Size: size, Mode: 0o600, ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR}
}

// OpenFile opens a snapshot file that is not encrypted. The caller must close the snapshot.
func OpenFile(path string) (*Snapshot, error) {
	return OpenFileWithKeys(path, crypt.Keys{Advice: "open it with its key"})
}

// OpenFileWithKeys is like OpenFile, but decrypts the file if it is encrypted.
func OpenFileWithKeys(path string, keys crypt.Keys) (*Snapshot, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open backup: %w", err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("open backup: %s is not a regular file", path)
	}
	var s *Snapshot
	if err == nil {
		s, err = openDecrypted(path, f, info.Size(), keys)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return s, nil
}

func openDecrypted(path string, f *os.File, size int64, keys crypt.Keys) (*Snapshot, error) {
	plain, size, err := keys.DecryptAt(path, f, size)
	if err != nil {
		return nil, fmt.Errorf("open backup: %w", readError(path, err))
	}
	return OpenTar(path, struct {
		io.ReaderAt
		io.Closer
	}{plain, f}, size)
}

// OpenTar opens the snapshot file in the first size bytes of r. path is the name used in errors. Closing the snapshot
// closes r if it is an io.Closer.
func OpenTar(path string, r io.ReaderAt, size int64) (*Snapshot, error) {
	t := &tarSource{path: path, r: r, files: map[string]*io.SectionReader{}}
	if err := t.index(size); err != nil {
		return nil, fmt.Errorf("open backup: %w", err)
	}
	return open(context.Background(), t)
}

// tarSource reads files from a tar file by their offsets.
type tarSource struct {
	path  string
	r     io.ReaderAt
	files map[string]*io.SectionReader
}

// index records the offset of each file. The tar file must have exactly the layout that WriteFile produces: the expected
// names in order, regular files only, and the trailer.
func (t *tarSource) index(size int64) error {
	at := int64(0)
	block := make([]byte, tarBlock)
	for n := 0; ; n++ {
		if n > maxChunks {
			return fileError(t.path, ErrAltered, "it has over %d files", maxChunks)
		}
		if _, err := t.r.ReadAt(block, at); err != nil {
			return t.readError(err, at, size)
		}
		h, err := tar.NewReader(bytes.NewReader(block)).Next()
		if err != nil || h.Typeflag != tar.TypeReg || h.Format != tar.FormatUSTAR || h.Size < 0 || h.Size > maxManifest {
			return fileError(t.path, ErrAltered, "no valid backup file header at byte %d", at)
		}
		if h.Name != chunkName(n) && h.Name != manifestName {
			return fileError(t.path, ErrAltered, "at byte %d there is %.100q, expected %s or %s", at, h.Name, chunkName(n), manifestName)
		}
		at += tarBlock
		end := at + (h.Size+tarBlock-1)/tarBlock*tarBlock
		if end > size {
			return fileError(t.fullName(h.Name), ErrTruncated, "the file has %d bytes, needs %d for it", size, end)
		}
		t.files[h.Name] = io.NewSectionReader(t.r, at, h.Size)
		if err := t.checkZeros(at+h.Size, end-at-h.Size); err != nil {
			return err
		}
		at = end
		if h.Name == manifestName {
			return t.checkTrailer(at, size)
		}
	}
}

// checkTrailer checks that the tar file ends with its trailer and nothing else.
func (t *tarSource) checkTrailer(at, size int64) error {
	if size < at+tarTail {
		return fileError(t.path, ErrTruncated, "it has %d bytes of %d", size, at+tarTail)
	}
	if size > at+tarTail {
		return fileError(t.path, ErrAltered, "it has %d bytes after its end", size-at-tarTail)
	}
	return t.checkZeros(at, tarTail)
}

// checkZeros checks that padding, which no checksum covers, is zero.
func (t *tarSource) checkZeros(at, n int64) error {
	b := make([]byte, n)
	if _, err := io.ReadFull(io.NewSectionReader(t.r, at, n), b); err != nil {
		return readError(t.path, err)
	}
	if len(bytes.TrimLeft(b, "\x00")) > 0 {
		return fileError(t.path, ErrAltered, "at byte %d, expected %d zero bytes", at, n)
	}
	return nil
}

func (t *tarSource) readError(err error, at, size int64) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fileError(t.path, ErrTruncated, "it has %d bytes, and no %s before byte %d", size, manifestName, at)
	}
	return readError(t.path, err)
}

func (t *tarSource) get(_ context.Context, file string, limit int64) ([]byte, error) {
	section := t.files[file]
	if section == nil {
		return nil, &FileError{File: t.fullName(file), Err: ErrMissing}
	}
	body, err := io.ReadAll(io.LimitReader(io.NewSectionReader(section, 0, section.Size()), limit))
	if err != nil {
		return nil, readError(t.fullName(file), err)
	}
	return body, nil
}

func (t *tarSource) fullName(file string) string { return t.path + ": " + file }

func (t *tarSource) Close() error {
	if c, ok := t.r.(io.Closer); ok {
		return c.Close()
	}
	return nil
}
