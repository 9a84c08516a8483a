package layout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// errFolder reports a directory where a file was expected.
var errFolder = errors.New("expected a file, got a folder")

// folder implements files for a directory. os.Root does not follow links that leave the directory.
type folder struct{ *os.Root }

func (f folder) open(name string) (*content, error) {
	file, err := f.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a named pipe would block
	if errors.Is(err, syscall.ENOTDIR) {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, f.explain(name, err)
	}
	info, err := file.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = fmt.Errorf("%q: %w", name, errFolder)
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%q: expected a regular file", name)
	default:
		return &content{io.NewSectionReader(file, 0, info.Size()), file}, nil
	}
	return nil, errors.Join(err, file.Close())
}

func (f folder) explain(name string, err error) error {
	if info, lerr := f.Lstat(name); lerr == nil && info.Mode()&fs.ModeSymlink != 0 && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: links that point outside the folder are not followed. "+
			"If you trust them, run `tar -chC FOLDER . | pontoon import layout -`", err)
	}
	return err
}

// layouts skips blob directories, and the hidden directories in which zot keeps uploads and downloads.
func (f folder) layouts(ctx context.Context) (found []string, err error) {
	err = fs.WalkDir(f.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case name == "lost+found", entry != nil && entry.IsDir() && (isHidden(name) || f.holdsBlobs(name)):
			return fs.SkipDir
		case err == nil && entry.Name() == ocispec.ImageLayoutFile && !entry.IsDir():
			found = append(found, path.Dir(name))
		}
		return err
	})
	return found, err
}

// holdsBlobs reports whether name is a directory such as blobs/sha256. It is false for blobs itself, which can also be a
// repository.
func (f folder) holdsBlobs(name string) bool {
	if path.Base(path.Dir(name)) != ocispec.ImageBlobsDir || !strings.HasPrefix(path.Base(name), "sha") {
		return false
	}
	_, err := f.Lstat(path.Join(name, "../..", ocispec.ImageLayoutFile))
	return err == nil
}

func isHidden(name string) bool { return name != "." && strings.Contains("/"+name, "/.") }
