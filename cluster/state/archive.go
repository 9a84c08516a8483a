package state

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// A checkpoint is archived as a flat USTAR tar of its files. Package transport adds the length and a checksum.

const (
	tarBlock = 512
	// maxArchiveFiles limits the number of files that Unpack accepts.
	maxArchiveFiles = 1 << 20
	// syncBytes limits the unsynced data of Unpack. Syncing a whole table at once stalls other writers on the same disk.
	syncBytes = 1 << 20
)

// archiveFile is a file in an archive.
type archiveFile struct {
	name string
	size int64
}

// listArchiveFiles lists the files in dir, which must all be regular files with valid names.
func listArchiveFiles(dir string) ([]archiveFile, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	files := make([]archiveFile, 0, len(entries))
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		if err := checkFileName(e.Name()); err != nil || !info.Mode().IsRegular() {
			return nil, errors.Join(fmt.Errorf("%s: not a file of a store", e.Name()), err)
		}
		files = append(files, archiveFile{e.Name(), info.Size()})
	}
	return files, nil
}

// checkFileName accepts only simple names, so that a file cannot escape its directory.
func checkFileName(name string) error {
	plain := func(r rune) bool {
		alphanumeric := ('0' <= r && r <= '9') || ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		return r == '.' || r == '-' || r == '_' || alphanumeric
	}
	if name == "" || len(name) > 100 || name[0] == '.' || strings.ContainsFunc(name, func(r rune) bool { return !plain(r) }) {
		return fmt.Errorf("file name %.120q: must be 1 to 100 letters, digits, dots, dashes and underscores, and not begin with a dot",
			name)
	}
	return nil
}

func padding(size int64) int64 { return (tarBlock - size%tarBlock) % tarBlock }

// archiveSize returns the length of the archive in bytes.
func archiveSize(files []archiveFile) int64 {
	size := int64(2 * tarBlock)
	for _, f := range files {
		size += tarBlock + f.size + padding(f.size)
	}
	return size
}

// archiveReader streams a directory as an archive, with one file open at a time.
type archiveReader struct {
	dir   string
	files []archiveFile
	next  int
	// part is the rest of the current file (header, body and padding) or of the trailer.
	part    io.Reader
	body    *os.File
	ended   bool
	onClose func()
}

func (a *archiveReader) Read(p []byte) (int, error) {
	for {
		if a.part != nil {
			n, err := a.part.Read(p)
			if n > 0 || (!errors.Is(err, io.EOF) && err != nil) {
				return n, err
			}
			if errors.Is(err, io.EOF) {
				a.part = nil
			}
			continue
		}
		if a.ended {
			return 0, io.EOF
		}
		if err := a.advance(); err != nil {
			return 0, err
		}
	}
}

// advance moves to the next file, or to the trailer after the last one.
func (a *archiveReader) advance() error {
	if err := a.closeBody(); err != nil {
		return err
	}
	if a.next == len(a.files) {
		a.ended, a.part = true, bytes.NewReader(make([]byte, 2*tarBlock))
		return nil
	}
	f := a.files[a.next]
	a.next++
	var head bytes.Buffer
	err := tar.NewWriter(&head).WriteHeader(&tar.Header{
		Typeflag: tar.TypeReg, Name: f.name, Size: f.size, Mode: 0o600, ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR})
	if err != nil {
		return err
	}
	if a.body, err = os.Open(filepath.Join(a.dir, f.name)); err != nil {
		return err
	}
	a.part = io.MultiReader(&head, &exactReader{r: a.body, left: f.size}, bytes.NewReader(make([]byte, padding(f.size))))
	return nil
}

func (a *archiveReader) closeBody() error {
	if a.body == nil {
		return nil
	}
	err := a.body.Close()
	a.body = nil
	return err
}

// Close releases the checkpoint.
func (a *archiveReader) Close() error {
	err := a.closeBody()
	if a.onClose != nil {
		a.onClose()
		a.onClose = nil
	}
	return err
}

// exactReader reads exactly left bytes, and fails if the file has become shorter.
type exactReader struct {
	r    io.Reader
	left int64
}

func (e *exactReader) Read(p []byte) (int, error) {
	if e.left == 0 {
		return 0, io.EOF
	}
	n, err := e.r.Read(p[:min(int64(len(p)), e.left)])
	e.left -= int64(n)
	if errors.Is(err, io.EOF) && e.left > 0 {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

// Unpack creates dir and durably extracts an archive into it. It reads r to the end, so that r can verify a checksum.
// After an error, the contents of dir are undefined.
func Unpack(r io.Reader, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	in := &countingReader{r: r}
	t, files := tar.NewReader(in), []archiveFile(nil)
	for n := 0; ; n++ {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		// Other tar formats allow sparse files and names of any length. Links and devices are rejected too.
		if h.Typeflag != tar.TypeReg || h.Format != tar.FormatUSTAR || n >= maxArchiveFiles {
			return fmt.Errorf("read archive: entry %d %.120q is not a regular file", n, h.Name)
		}
		if err := checkFileName(h.Name); err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if err := writeNew(filepath.Join(dir, h.Name), t); err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		files = append(files, archiveFile{h.Name, h.Size})
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return fmt.Errorf("read archive: %w", err)
	}
	if want := archiveSize(files); in.n != want { // a tar truncated between two files looks complete
		return fmt.Errorf("read archive: it has %d bytes, its %d files take %d", in.n, len(files), want)
	}
	return errors.Join(disk.SyncFolder(dir), disk.SyncFolder(filepath.Dir(dir)))
}

func writeNew(path string, from io.Reader) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(copyAndSync(f, from), f.Close())
}

// syncWriter is a file that is being written.
type syncWriter interface {
	io.Writer
	Sync() error
}

// copyAndSync copies until EOF, and syncs after every syncBytes and at the end.
func copyAndSync(to syncWriter, from io.Reader) error {
	for {
		n, err := io.Copy(to, io.LimitReader(from, syncBytes))
		if err != nil {
			return err
		}
		err = to.Sync()
		if err != nil || n < syncBytes {
			return err
		}
	}
}

// countingReader counts the bytes that are read.
type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}
