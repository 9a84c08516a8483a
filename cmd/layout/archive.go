package layout

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// Limits for archives.
const (
	// maxEntries and maxNames limit the in-memory table: the number of entries, and the total bytes of names and link
	// targets.
	maxEntries, maxNames = 1 << 20, 256 << 20
	maxLinks             = 8
	// maxWindow is the largest zstd window in bytes. It is the window of `zstd --long`.
	maxWindow = 128 << 20
	// maxPadding is the number of bytes read after the end of a tar to reach the compression checksum.
	maxPadding = 16 << 20
)

// archive indexes the members of a tar by their offsets in one file. Nothing is extracted, so names and links are only
// map keys.
type archive struct {
	*os.File
	members map[string]member
}

type member struct {
	kind         byte
	offset, size int64
	// link is the key of a link's target. It is empty if the target is outside the archive.
	link string
}

func openArchive(ctx context.Context, name string, info fs.FileInfo) (files, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	head := make([]byte, headSize)
	if _, err := f.ReadAt(head, 0); err != nil || !info.Mode().IsRegular() || !isTar(head) {
		defer f.Close()
		return spool(ctx, f)
	}
	a := &archive{File: f}
	err = a.scan(ctx, tar.NewReader(f), func(*tar.Header, io.Reader) (int64, error) { return f.Seek(0, io.SeekCurrent) })
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return a, nil
}

// headSize is the offset of the end of tar's magic number.
const headSize = 262

func isTar(head []byte) bool { return len(head) >= headSize && string(head[257:headSize]) == "ustar" }

// spool copies the files of a tar stream into one temporary file. It leaves a tenth of the free space, because a node may
// share the disk.
func spool(ctx context.Context, in io.Reader) (_ files, err error) {
	plain, err := decompress(bufio.NewReaderSize(in, 1<<20))
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	f, err := os.CreateTemp("", "pontoon-import-")
	if err != nil {
		return nil, fmt.Errorf("unpack into $TMPDIR: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	var disk syscall.Statfs_t
	if err := cmp.Or(syscall.Statfs(f.Name(), &disk), os.Remove(f.Name())); err != nil {
		return nil, fmt.Errorf("unpack into $TMPDIR: %w", err)
	}
	a, room, used := &archive{File: f}, int64(disk.Bavail)*int64(disk.Bsize)/10*9, int64(0)
	err = a.scan(ctx, tar.NewReader(plain), func(h *tar.Header, body io.Reader) (int64, error) {
		if h.Size > room-used {
			return 0, fmt.Errorf("the archive needs more than the %s available in %s: "+
				"set TMPDIR to a larger disk, or use an uncompressed tar",
				units.Bytes(room), os.TempDir())
		}
		used += h.Size
		return used - h.Size, copyContext(ctx, f, body)
	})
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(io.Discard, io.LimitReader(plain, maxPadding)); err != nil {
		return nil, archiveError(err)
	}
	return a, nil
}

// copyContext is like io.Copy, but stops when ctx is done.
func copyContext(ctx context.Context, w io.Writer, r io.Reader) error {
	for ctx.Err() == nil {
		if n, err := io.Copy(w, io.LimitReader(r, 16<<20)); n == 0 || err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// decompress detects the compression from the first bytes, regardless of the file name.
func decompress(in *bufio.Reader) (io.ReadCloser, error) {
	head, err := in.Peek(headSize)
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	const convert = "expected a tar, plain or compressed by gzip or zstd, got %s: import it with `%s FILE | pontoon import layout -`"
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case len(head) == 0:
		return nil, errors.New("the archive is empty")
	case isTar(head):
	case begins("\x1f\x8b"):
		return gzip.NewReader(in)
	case begins("\x28\xb5\x2f\xfd"), len(head) > 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18":
		// pzstd begins with a skippable frame.
		d, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	case begins("\xfd7zXZ"):
		return nil, fmt.Errorf(convert, "xz", "xzcat")
	case begins("BZh"):
		return nil, fmt.Errorf(convert, "bzip2", "bzcat")
	case begins("PK\x03\x04"):
		return nil, errors.New("expected a tar, got a zip file: unpack it, and import the directory or tar inside")
	case begins("\xff\xfe"):
		return nil, errors.New("expected a tar, got UTF-16: PowerShell's > operator corrupted the file. " +
			"Create it again with `docker save -o FILE`")
	case begins("{"):
		return nil, errors.New("expected a tar, got JSON: specify the layout's directory, not its index.json")
	}
	return io.NopCloser(in), nil
}

func archiveError(err error) error {
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the archive is truncated, or is not a tar")
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return fmt.Errorf("the archive was compressed with a zstd window above the limit of %s: "+
			"import it with `zstd -dc --long=31 FILE | pontoon import layout -`", units.Bytes(maxWindow))
	case errors.Is(err, tar.ErrHeader):
		return errors.New("the archive is damaged, or is not a tar")
	}
	return fmt.Errorf("read the archive: %w", err)
}

// scan fills the member table. place returns the offset of a regular file's content. As in tar, a later entry replaces an
// earlier one with the same name.
func (a *archive) scan(ctx context.Context, in *tar.Reader, place func(*tar.Header, io.Reader) (offset int64, err error)) error {
	a.members = map[string]member{}
	for entries, names := 0, 0; ctx.Err() == nil; entries++ {
		h, err := in.Next()
		if err == io.EOF { //nolint:errorlint // as tar documents it
			return nil
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return archiveError(err)
		}
		names += len(h.Name) + len(h.Linkname)
		if entries >= maxEntries || names > maxNames {
			return fmt.Errorf("the archive has more than %d entries, or %s of names: unpack it, and import the folder",
				maxEntries, units.Bytes(maxNames))
		}
		name, m := cleanName(h.Name), member{kind: h.Typeflag, size: h.Size}
		switch {
		case name == "":
			continue
		case h.PAXRecords["GNU.sparse.major"] != "" || h.PAXRecords["GNU.sparse.map"] != "":
			m.kind = tar.TypeGNUSparse
		case m.kind == tar.TypeLink:
			m.link = cleanName(h.Linkname)
		case m.kind == tar.TypeSymlink && !path.IsAbs(h.Linkname):
			m.link = cleanName(path.Join(path.Dir(name), h.Linkname))
		case m.kind == tar.TypeReg:
			if m.offset, err = place(h, in); err != nil {
				return archiveError(err)
			}
		}
		a.members[name] = m
	}
	return context.Cause(ctx)
}

// cleanName returns the path to which tar would extract name, or "" if it is outside the archive.
func cleanName(name string) string {
	name = path.Clean(strings.TrimLeft(name, "/"))
	if !fs.ValidPath(name) {
		return ""
	}
	return name
}

func (a *archive) open(name string) (*content, error) {
	at := name
	for range maxLinks {
		m, ok := a.members[at]
		switch {
		case !ok:
			return nil, fs.ErrNotExist
		case m.kind == tar.TypeReg:
			return &content{io.NewSectionReader(a.File, m.offset, m.size), io.NopCloser(nil)}, nil
		case m.kind == tar.TypeDir:
			return nil, fmt.Errorf("%q: %w", name, errFolder)
		case m.kind == tar.TypeGNUSparse:
			return nil, fmt.Errorf("%q is a sparse file: unpack the archive, and import the folder", name)
		case m.kind != tar.TypeLink && m.kind != tar.TypeSymlink:
			return nil, fmt.Errorf("%q: expected a regular file", name)
		case m.link == "":
			return nil, fmt.Errorf("%q is a link that points outside the archive, and is not followed", name)
		}
		at = m.link
	}
	return nil, fmt.Errorf("%q leads through more than %d links", name, maxLinks)
}

func (a *archive) layouts(context.Context) (found []string, err error) {
	for name, m := range a.members {
		if path.Base(name) == ocispec.ImageLayoutFile && m.kind != tar.TypeDir && !isHidden(name) {
			found = append(found, path.Dir(name))
		}
	}
	slices.Sort(found)
	return found, nil
}
