package objectfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxDirectoryEntries limits the number of files and directories that Load visits.
const maxDirectoryEntries = 100_000

// finder expands directories into the files that they contain.
type finder struct {
	files []*file
	// paths are the given paths, without repetitions.
	paths []string
	// seen holds the real paths of the files and directories that were visited.
	seen map[string]bool
	// overlapping holds the given directories that contain a file or directory that was visited before.
	overlapping map[string]bool
	// missing holds the empty subdirectories and the dangling links.
	missing []string
	visits  int
}

// findFiles finds the files at and below paths. A file that is reached twice, such as through a link, is listed once.
func findFiles(paths []string) (*finder, error) {
	f := &finder{seen: map[string]bool{}, overlapping: map[string]bool{}}
	for _, path := range paths {
		if !f.isNew(path) {
			continue
		}
		f.paths = append(f.paths, path)
		if info, err := os.Stat(path); path == Stdin || err != nil || !info.IsDir() { // it may be a pipe, and reading it reports any error
			f.files = append(f.files, &file{path: path, origin: path, named: true})
		} else if err := f.walk(path); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f *finder) isNew(path string) bool {
	if path != Stdin {
		path = realPath(path)
	}
	seen := f.seen[path]
	f.seen[path] = true
	return !seen
}

// realPath returns the absolute path without links, as far as it can be determined.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}

// walk follows links and skips names that begin with a dot. This reads a mounted ConfigMap once, through the links to its
// directory ..data, and leaves out .git and the files of CI systems.
func (f *finder) walk(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	f.visits += len(entries)
	if f.visits > maxDirectoryEntries {
		return fmt.Errorf("%s: found more than %d files: specify a directory that contains only the registry's configuration",
			dir, maxDirectoryEntries)
	}
	origin := f.paths[len(f.paths)-1]
	if dir != origin && !slices.ContainsFunc(entries, isContent) {
		f.missing = append(f.missing, dir)
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		switch info, err := os.Stat(path); {
		case err != nil && (isObjectFile(path) || !errors.Is(err, os.ErrNotExist)):
			return err
		case err != nil: // a dangling link to a directory or a secret
			f.missing = append(f.missing, path)
		case !info.IsDir() && (!info.Mode().IsRegular() || !isObjectFile(path)):
		case !f.isNew(path):
			f.overlapping[origin] = true
		case info.IsDir():
			if err := f.walk(path); err != nil {
				return err
			}
		default:
			f.files = append(f.files, &file{path: path, origin: origin})
		}
	}
	return nil
}

// isContent is false for the entries that git leaves in a submodule without files, and Kubernetes in an empty ConfigMap.
func isContent(entry os.DirEntry) bool {
	return entry.Name() != ".git" && !strings.HasPrefix(entry.Name(), "..")
}

// isReferenced reports whether one of the referenced files is at or below path.
func isReferenced(path string, referenced map[string]bool) bool {
	const separator = string(filepath.Separator)
	prefix := realPath(path) + separator
	for file := range referenced {
		if strings.HasPrefix(file+separator, prefix) {
			return true
		}
	}
	return false
}

// empty returns the value of Set.Empty, once the files have been read. It omits the paths of referenced files, because
// Options.KeepSecrets does not need them.
func (f *finder) empty(files []*file, referenced map[string]bool) []string {
	var blank []string
	hasDocuments := map[string]bool{}
	for _, file := range files {
		hasDocuments[file.origin] = hasDocuments[file.origin] || len(file.docs) > 0
		if file.blank && (!file.named || len(file.docs) > 0) {
			blank = append(blank, file.path)
		}
	}
	given := slices.DeleteFunc(slices.Clone(f.paths), func(path string) bool { return hasDocuments[path] || f.overlapping[path] })
	if i := slices.Index(given, Stdin); i >= 0 {
		given[i] = stdinName
	}
	missing := slices.DeleteFunc(f.missing, func(path string) bool { return isReferenced(path, referenced) })
	return slices.Concat(given, blank, missing)
}

// folderOf returns the directory of a file. For /dev/stdin and a shell's <(COMMAND), it returns the working directory.
func folderOf(path string) string {
	if dir := filepath.Dir(path); !slices.Contains([]string{"/dev", "/dev/fd", "/proc/self/fd"}, dir) {
		return dir
	}
	return "."
}

func isObjectFile(path string) bool {
	path = strings.ToLower(path)
	return slices.Contains([]string{".yml", ".yaml", ".json"}, filepath.Ext(path)) && !strings.HasSuffix(path, "schema.json")
}
