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

// Bounds of an archive.
const (
	// maxEntries, and maxNames for the bytes of their names and links, bound the table in memory.
	maxEntries, maxNames = 1 << 20, 256 << 20
	maxLinks             = 8
	// maxWindow is the memory that zstd may ask for: that of `zstd --long`.
	maxWindow = 128 << 20
	// maxPadding is how much is read after the end of a tar, to reach the checksum of its compression.
	maxPadding = 16 << 20
)

// archive is a table of where the files of a tar lie in one file. Nothing is unpacked, so names and links are only keys of it.
type archive struct {
	*os.File
	members map[string]member
}

type member struct {
	kind         byte
	offset, size int64
	// link is the key that a link leads to; empty if that would be outside.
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

// headSize reaches to the end of tar's magic.
const headSize = 262

func isTar(head []byte) bool { return len(head) >= headSize && string(head[257:headSize]) == "ustar" }

// spool writes the files of a stream one after the other. It leaves a tenth of the free space: a node may need that disk.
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
			return 0, fmt.Errorf("the archive needs more than the %s available in %s: set TMPDIR to a larger disk, or use an uncompressed tar",
				units.Bytes(room), os.TempDir())
		}
		used += h.Size
		return used - h.Size, copyUntil(ctx, f, body)
	})
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(io.Discard, io.LimitReader(plain, maxPadding)); err != nil {
		return nil, broken(err)
	}
	return a, nil
}

// copyUntil is io.Copy that ctx can end.
func copyUntil(ctx context.Context, w io.Writer, r io.Reader) error {
	for ctx.Err() == nil {
		if n, err := io.Copy(w, io.LimitReader(r, 16<<20)); n == 0 || err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// decompress goes by the first bytes, and never by the name of a file.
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
	case begins("\x28\xb5\x2f\xfd"), len(head) > 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18": // pzstd begins with a skippable frame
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
		return nil, errors.New("expected a tar, got UTF-16: PowerShell's > operator corrupted the file. Create it again with `docker save -o FILE`")
	case begins("{"):
		return nil, errors.New("expected a tar, got JSON: specify the layout's directory, not its index.json")
	}
	return io.NopCloser(in), nil
}

func broken(err error) error {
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

// scan fills the table. place says where the body of a regular file lies. Of two entries with one name the later holds, as for tar.
func (a *archive) scan(ctx context.Context, in *tar.Reader, place func(*tar.Header, io.Reader) (offset int64, err error)) error {
	a.members = map[string]member{}
	for entries, names := 0, 0; ctx.Err() == nil; entries++ {
		h, err := in.Next()
		if err == io.EOF { //nolint:errorlint // as tar documents it
			return nil
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return broken(err)
		}
		if names += len(h.Name) + len(h.Linkname); entries >= maxEntries || names > maxNames {
			return fmt.Errorf("the archive has more than %d entries, or %s of names: unpack it, and import the folder", maxEntries, units.Bytes(maxNames))
		}
		name, m := key(h.Name), member{kind: h.Typeflag, size: h.Size}
		switch {
		case name == "":
			continue
		case h.PAXRecords["GNU.sparse.major"] != "" || h.PAXRecords["GNU.sparse.map"] != "":
			m.kind = tar.TypeGNUSparse
		case m.kind == tar.TypeLink:
			m.link = key(h.Linkname)
		case m.kind == tar.TypeSymlink && !path.IsAbs(h.Linkname):
			m.link = key(path.Join(path.Dir(name), h.Linkname))
		case m.kind == tar.TypeReg:
			if m.offset, err = place(h, in); err != nil {
				return broken(err)
			}
		}
		a.members[name] = m
	}
	return context.Cause(ctx)
}

// key is a name as tar would unpack it; empty for one that leads outside.
func key(name string) string {
	if name = path.Clean(strings.TrimLeft(name, "/")); !fs.ValidPath(name) {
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
		if path.Base(name) == ocispec.ImageLayoutFile && m.kind != tar.TypeDir && !hidden(name) {
			found = append(found, path.Dir(name))
		}
	}
	slices.Sort(found)
	return found, nil
}
