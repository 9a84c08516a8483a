// Package layout reads OCI image layouts as a transfer.Source. The input is a layout directory, a tree of layouts as zot
// stores them, or a tar of either, optionally compressed with gzip or zstd.
//
// # Guarantees
//
//   - Links cannot cause reads outside the directory or archive.
//   - No file is written under a name that comes from an archive.
//   - A known unsupported format is rejected by name, with the command that converts it.
//
// # Non-guarantees
//
//   - Digests are not verified; package transfer does that.
//   - No manifest is generated for an image that has none.
package layout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
)

// Config selects the input.
type Config struct {
	// Path is a directory, an archive, or "-" for Stdin.
	Path  string
	Stdin io.Reader
	// Repository, if set, receives all images regardless of their names in the layout. Tag, if set, names the layout's
	// only image.
	Repository, Tag string
}

// ErrNameless is returned by Open if the layout needs Config.Repository.
var ErrNameless = errors.New("the layout does not specify a repository for its images")

// Layout provides the images of one or more layouts by repository. It is safe for concurrent use.
type Layout struct {
	files        files
	folders      []string
	repositories map[string]*repository
	// unnamed are the manifests without a name in an index with several repositories. shared indexes them by subject.
	unnamed []meta.Digest
	shared  map[meta.Digest][]meta.Digest
}

// repository holds the contents of one repository across all layouts.
type repository struct {
	folders []string
	// tags maps each tag to its digests. A tag has several only if the indexes list it for different manifests.
	tags     map[string][]meta.Digest
	untagged []meta.Digest
	// referrers returns the referrers by subject. The first call reads the manifests.
	referrers func() map[meta.Digest][]meta.Digest
}

// files is a directory or an archive. Names are relative and slash-separated.
type files interface {
	// open returns fs.ErrNotExist for a missing file, and another error for anything but a regular file inside the root.
	open(name string) (*content, error)
	// layouts returns the directories that contain an oci-layout file.
	layouts(ctx context.Context) ([]string, error)
	io.Closer
}

// content is an open file.
type content struct {
	*io.SectionReader
	io.Closer
}

// Open opens the input and reads its indexes. A compressed or piped archive is first copied to an unlinked file in
// os.TempDir, which is freed by Close or when the process exits.
func Open(ctx context.Context, c Config) (*Layout, error) {
	f, err := openFiles(ctx, c)
	if err != nil {
		return nil, err
	}
	l := &Layout{files: f, repositories: map[string]*repository{}}
	if err := l.load(ctx, c); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return l, nil
}

func openFiles(ctx context.Context, c Config) (files, error) {
	if c.Path == "-" {
		return spool(ctx, c.Stdin)
	}
	info, err := os.Stat(c.Path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		root, err := os.OpenRoot(c.Path)
		return folder{root}, err
	}
	return openArchive(ctx, c.Path, info)
}

// Close releases the input. Later reads fail.
func (l *Layout) Close() error { return l.files.Close() }

func (l *Layout) repository(name string) *repository {
	if l.repositories[name] == nil {
		r := &repository{tags: map[string][]meta.Digest{}}
		r.referrers = sync.OnceValue(func() map[meta.Digest][]meta.Digest { return l.subjects(r) })
		l.repositories[name] = r
	}
	return l.repositories[name]
}

// Repositories returns the sorted repository names as the layout spells them. They may be invalid.
func (l *Layout) Repositories(context.Context) ([]string, error) {
	return slices.Sorted(maps.Keys(l.repositories)), nil
}

// Images returns the tags of a repository and the untagged manifests in its index.
func (l *Layout) Images(_ context.Context, repository string) (tags []string, untagged []meta.Digest, err error) {
	r := l.repositories[repository]
	if r == nil {
		return nil, nil, remote.ErrNotFound
	}
	return slices.Sorted(maps.Keys(r.tags)), r.untagged, nil
}

// Resolve implements transfer.Reader.
func (l *Layout) Resolve(_ context.Context, repository, tag string) (meta.Digest, error) {
	r := l.repositories[repository]
	if r == nil || len(r.tags[tag]) == 0 {
		return "", remote.ErrNotFound
	}
	if all := r.tags[tag]; len(all) > 1 {
		return "", fmt.Errorf("the layout uses this name for %d images, such as %s and %s: import each by its digest",
			len(all), all[0], all[1])
	}
	return r.tags[tag][0], nil
}

// Manifest implements transfer.Reader.
func (l *Layout) Manifest(_ context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	body, err := l.readManifest(l.repositories[repository], d)
	return transfer.Manifest{Digest: d, Body: body}, err
}

func (l *Layout) readManifest(r *repository, d meta.Digest) ([]byte, error) {
	f, err := l.blob(r, d)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if f.Size() > meta.MaxManifest {
		return nil, fmt.Errorf("it has %d bytes, expected at most %d", f.Size(), meta.MaxManifest)
	}
	return io.ReadAll(f)
}

// OpenBlob implements transfer.Source.
func (l *Layout) OpenBlob(_ context.Context, repository string, d meta.Digest, offset int64) (io.ReadCloser, error) {
	f, err := l.blob(l.repositories[repository], d)
	if err != nil {
		return nil, err
	}
	return transfer.Sized(&content{io.NewSectionReader(f, offset, max(f.Size()-offset, 0)), f}, f.Size()), nil
}

// blob opens a blob. If the repository's file is empty, it searches all layouts, because zot on S3 uses an empty file for
// a blob that another repository holds.
func (l *Layout) blob(r *repository, d meta.Digest) (*content, error) {
	if r == nil {
		return nil, remote.ErrNotFound
	}
	f, err := l.openFirst(r.folders, d, 0)
	if err != nil || f.Size() > 0 {
		return f, err
	}
	whole, err := l.openFirst(l.folders, d, 1)
	if err != nil {
		return f, nil
	}
	return whole, f.Close()
}

// openFirst opens the first file for d in folders that has at least minSize bytes.
func (l *Layout) openFirst(folders []string, d meta.Digest, minSize int64) (*content, error) {
	for _, folder := range folders {
		switch f, err := l.files.open(path.Join(folder, "blobs", strings.Replace(d.String(), ":", "/", 1))); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil, f.Size() >= minSize:
			return f, err
		default:
			_ = f.Close() // read-only
		}
	}
	return nil, remote.ErrNotFound
}

// Referrers implements transfer.Source.
func (l *Layout) Referrers(_ context.Context, repository string, subject meta.Digest) ([]meta.Digest, error) {
	if r := l.repositories[repository]; r != nil {
		return slices.Concat(r.referrers()[subject], l.shared[subject]), nil
	}
	return nil, nil
}

// subjects maps subjects to their referrers. It reads the manifests in the index, where oras and zot list referrers, and
// the children of fallback tags, where regctl does. It skips unreadable manifests; copying such a manifest reports the
// error.
func (l *Layout) subjects(r *repository) map[meta.Digest][]meta.Digest {
	type link struct{ Digest string }
	referrers, seen := map[meta.Digest][]meta.Digest{}, map[meta.Digest]bool{}
	// read does not validate the manifest, so that an invalid referrer fails the import instead of being left out.
	read := func(d meta.Digest) (children []link) {
		var fields map[string]json.RawMessage // case-sensitive, as in meta.ParseManifest
		body, err := l.readManifest(r, d)
		if err != nil || json.Unmarshal(body, &fields) != nil {
			return nil
		}
		var to link
		_, _ = json.Unmarshal(fields["subject"], &to), json.Unmarshal(fields["manifests"], &children) // both are optional
		if subject, err := meta.ParseDigest(to.Digest); err == nil && !seen[d] {
			referrers[subject], seen[d] = append(referrers[subject], d), true
		}
		return children
	}
	for _, d := range r.untagged {
		read(d)
	}
	for tag, all := range r.tags {
		for _, child := range read(all[0]) {
			if d, err := meta.ParseDigest(child.Digest); err == nil && meta.SubjectOfTag(tag) != "" && !seen[d] {
				read(d)
			}
		}
	}
	return referrers
}
