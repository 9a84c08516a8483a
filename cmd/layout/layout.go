// Package layout reads OCI image layouts as a transfer.Source: a folder, a folder of such folders as zot keeps them, or a tar of
// either, plain or compressed by gzip or zstd.
//
// It promises to read nothing outside the folder or the archive, whatever their links say, and to write no file under a name
// that an archive has chosen. A format that it does not read is refused by its name, with the command that converts it.
//
// It does not check digests, which package transfer does, and makes no manifest for an image that has none.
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

// Config says what to read.
type Config struct {
	// Path is a folder or an archive, and "-" for Stdin.
	Path  string
	Stdin io.Reader
	// Repository takes all images, whatever the layout calls them; Tag names the only one. Both may be empty.
	Repository, Tag string
}

// ErrNameless is the error of Open for a layout that needs Config.Repository.
var ErrNameless = errors.New("the layout does not specify a repository for its images")

// Layout is one or many layouts, by the repositories that they name. Safe for concurrent use.
type Layout struct {
	files        files
	folders      []string
	repositories map[string]*repository
	// strays are listed without a name beside several repositories; shared has them by their subjects.
	strays []meta.Digest
	shared map[meta.Digest][]meta.Digest
}

// repository is what the layouts say of one name.
type repository struct {
	folders []string
	// tags has more than one digest where a name was given twice.
	tags     map[string][]meta.Digest
	untagged []meta.Digest
	// referrers are by subject; it reads each manifest once, when it is first called.
	referrers func() map[meta.Digest][]meta.Digest
}

// files is a folder or an archive. Names are relative, with slashes.
type files interface {
	// open answers fs.ErrNotExist for what is not there, and another error for what is no regular file inside.
	open(name string) (*content, error)
	// layouts lists the folders that have a file oci-layout.
	layouts(ctx context.Context) ([]string, error)
	io.Closer
}

// content is an open file.
type content struct {
	*io.SectionReader
	io.Closer
}

// Open reads the indexes. An archive that is compressed, or comes through a pipe, is first written to os.TempDir, into a file that
// has no name and goes with Close or with the process.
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

// Close ends all reads.
func (l *Layout) Close() error { return l.files.Close() }

func (l *Layout) repository(name string) *repository {
	if l.repositories[name] == nil {
		r := &repository{tags: map[string][]meta.Digest{}}
		r.referrers = sync.OnceValue(func() map[meta.Digest][]meta.Digest { return l.subjects(r) })
		l.repositories[name] = r
	}
	return l.repositories[name]
}

// Repositories lists their names, sorted. They are as the layout has them, and may be no valid names.
func (l *Layout) Repositories(context.Context) ([]string, error) {
	return slices.Sorted(maps.Keys(l.repositories)), nil
}

// Images lists the tags of a repository, and the manifests that its index lists without one.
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
		return "", fmt.Errorf("the layout uses this name for %d images, such as %s and %s: import each by its digest", len(all), all[0], all[1])
	}
	return r.tags[tag][0], nil
}

// Manifest implements transfer.Reader.
func (l *Layout) Manifest(_ context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	body, err := l.body(l.repositories[repository], d)
	return transfer.Manifest{Digest: d, Body: body}, err
}

func (l *Layout) body(r *repository, d meta.Digest) ([]byte, error) {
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
	return &content{io.NewSectionReader(f, offset, max(f.Size()-offset, 0)), f}, nil
}

// blob looks in all layouts if its own has an empty file: so zot marks, on S3, a blob that another repository holds.
func (l *Layout) blob(r *repository, d meta.Digest) (*content, error) {
	if r == nil {
		return nil, remote.ErrNotFound
	}
	f, err := l.first(r.folders, d, 0)
	if err != nil || f.Size() > 0 {
		return f, err
	}
	whole, err := l.first(l.folders, d, 1)
	if err != nil {
		return f, nil
	}
	return whole, f.Close()
}

// first opens the first file of a digest that has at least so many bytes.
func (l *Layout) first(folders []string, d meta.Digest, least int64) (*content, error) {
	for _, folder := range folders {
		switch f, err := l.files.open(path.Join(folder, "blobs", strings.Replace(d.String(), ":", "/", 1))); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil, f.Size() >= least:
			return f, err
		default:
			_ = f.Close() // nothing was read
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

// subjects reads what the index lists, where oras and zot keep referrers, and the children of fallback tags, where regctl does.
// A manifest that cannot be read has no subject: the copy of that very one says why.
func (l *Layout) subjects(r *repository) map[meta.Digest][]meta.Digest {
	type link struct{ Digest string }
	referrers, seen := map[meta.Digest][]meta.Digest{}, map[meta.Digest]bool{}
	read := func(d meta.Digest) (children []link) {
		var m struct {
			Subject   link
			Manifests []link
		}
		body, err := l.body(r, d)
		if err != nil || json.Unmarshal(body, &m) != nil {
			return nil
		}
		if subject, err := meta.ParseDigest(m.Subject.Digest); err == nil && !seen[d] {
			referrers[subject], seen[d] = append(referrers[subject], d), true
		}
		return m.Manifests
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
