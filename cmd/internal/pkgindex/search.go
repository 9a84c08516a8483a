package pkgindex

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// directLookups is the number of documents whose packages are checked one by one. That is enough for a common package or
	// a small scope. The search then reads the postings, which is cheap for a rare package.
	directLookups = 300
	// maxMatches limits the packages of one image in a result.
	maxMatches = 20
	// maxPageBytes ends a page early.
	maxPageBytes = 1 << 20
)

// search is the state of one call of Index.Search.
type search struct {
	*reader
	v        *meta.View
	unlisted bool
	// packages match the search, and buckets hold their postings.
	packages, buckets idSet
	// documents contain one of the packages. It is set once lookups exceeds directLookups.
	documents idSet
	lookups   int
	// matches is a buffer for the packages of one image.
	matches idSet
	// after is the key after which the page starts, and size and bytes are the room that it has left.
	after       []byte
	size, bytes int
	out         *adminv1.SearchPackagesResponse
}

// Search returns a page of at most size images, in the repositories for which covers returns true.
func (x *Index) Search(
	ctx context.Context, v *meta.View, covers func(repository string) bool, req *adminv1.SearchPackagesRequest, size int,
) (*adminv1.SearchPackagesResponse, error) {
	patterns, err := patternsOf(req)
	if err != nil {
		return nil, err
	}
	coverage := &adminv1.PackageCoverage{}
	s := search{v: v, unlisted: req.GetUnlisted(), size: size, bytes: maxPageBytes}
	s.out = &adminv1.SearchPackagesResponse{Coverage: coverage}
	if token := req.GetPageToken(); token != "" {
		repository, digest, _ := strings.Cut(token, "@")
		d, err := meta.ParseDigest(digest)
		if err != nil || meta.ParseRepository(repository) != nil {
			return nil, invalidToken(token)
		}
		s.after = imageKey(rowImage, meta.ManifestName{Repository: repository, Digest: d})
	}
	state, err := x.read(ctx, v, func(r *reader) error {
		s.reader = r
		s.findPackages(ctx, patterns)
		return s.walk(ctx, covers)
	})
	coverage.Problem = cmp.Or(state.problem, coverage.GetProblem())
	coverage.Indexing = state.indexing || coverage.GetProblem() != ""
	return s.out, err
}

func invalidToken(token string) error {
	return invalid("page_token", "got %.80q, expected a token from this list: start at the first page", token)
}

// findPackages sets the packages that match all patterns.
func (s *search) findPackages(ctx context.Context, patterns []pattern) {
	for i, p := range patterns {
		earlier := s.packages
		s.packages, s.buckets = nil, nil
		add := func(id, bucket uint32) {
			if i == 0 || earlier.has(id) {
				s.packages.add(id)
				s.buckets.add(bucket)
			}
		}
		s.scan(p.keyPrefix(), func(key, value []byte) bool {
			if p.matches(termOfKey(key)) {
				eachPair(value, add)
			}
			return ctx.Err() == nil
		})
		if s.packages == nil {
			return
		}
	}
}

// walk counts all images in the covered repositories, and fills the page.
func (s *search) walk(ctx context.Context, covers func(repository string) bool) (err error) {
	s.iterate([]byte{rowImage}, func(it *pebble.Iterator) {
		s.scan([]byte{rowCounts}, func(key, value []byte) bool {
			if repository := string(key[1:]); covers(repository) && s.count(decodeCounts(value)) {
				err = s.walkRepository(it, repository)
			}
			return err == nil && it.Error() == nil && ctx.Err() == nil // another seek would clear the iterator's error
		})
	})
	return err
}

// count adds a repository to the coverage, and reports whether the page may need its images.
func (s *search) count(n imageCounts) bool {
	c := s.out.Coverage
	c.Images += n.images
	c.Unlisted += n.unlisted
	c.Partial += n.partial
	if n.unread > 0 {
		c.Problem = problemStore
	}
	switch {
	case s.out.NextPageToken != "":
		return false
	case s.packages == nil:
		return s.unlisted && n.unlisted > 0
	}
	return n.images > n.unlisted
}

func (s *search) walkRepository(it *pebble.Iterator, repository string) error {
	prefix := imageKey(rowImage, meta.ManifestName{Repository: repository})
	from := max(string(prefix), string(s.after)+"\x00")
	if !strings.HasPrefix(from, string(prefix)) {
		return nil
	}
	for ok := it.SeekGE([]byte(from)); ok && s.out.NextPageToken == "" && bytes.HasPrefix(it.Key(), prefix); ok = it.Next() {
		if err := s.visit(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return nil
}

// visit looks for one image beyond the page, so that the last page has no token.
func (s *search) visit(key, row []byte) error {
	if !s.mayMatch(row[1:]) {
		return nil
	}
	image, err := s.verify(imageOfKey(key))
	switch {
	case image == nil:
	case s.size == 0 || s.bytes <= 0:
		last := s.out.Images[len(s.out.Images)-1]
		s.out.NextPageToken = last.GetRepository() + "@" + last.GetDigest()
	default:
		s.out.Images = append(s.out.Images, image)
		s.size--
		s.bytes -= proto.Size(image)
	}
	return err
}

func (s *search) mayMatch(documents []byte) (found bool) {
	if s.packages == nil {
		return s.unlisted && len(documents) == 0
	}
	eachNumber(documents, func(document uint32) { found = found || s.hasPackage(document) })
	return found
}

func (s *search) hasPackage(document uint32) (found bool) {
	if s.lookups == directLookups {
		s.readPostings()
	}
	s.lookups++
	if s.lookups > directLookups {
		return s.documents.has(document)
	}
	s.eachPackage(document, func(id uint32) { found = found || s.packages.has(id) })
	return found
}

func (s *search) readPostings() {
	s.iterate([]byte{rowPostings}, func(it *pebble.Iterator) {
		for ok := it.First(); ok; {
			block := idOfKey(it.Key())
			for bucket := range s.buckets.all() {
				if !it.SeekGE(postingsKey(block, bucket)) {
					return // also after an error, which another seek would clear
				}
				if idOfKey(it.Key()) != block {
					break
				}
				eachPair(it.Value(), func(id, offset uint32) {
					if s.packages.has(id) {
						s.documents.add(block + offset)
					}
				})
			}
			ok = it.SeekGE(postingsKey(block+1, 0))
		}
	})
}

// verify returns an image if it matches with the sources that it has in the caller's view, or nil.
func (s *search) verify(name meta.ManifestName) (*adminv1.PackageImage, error) {
	if _, err := s.v.Manifest(name.Repository, name.Digest); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	sources, _, err := s.v.PackageSources(name)
	if err != nil {
		return nil, err
	}
	clear(s.matches)
	for _, source := range sources {
		s.eachPackage(s.document(source).id, func(id uint32) {
			if s.packages.has(id) {
				s.matches.add(id)
			}
		})
	}
	packages, more := s.firstPackages(s.matches, maxMatches, func(sbom.Package) bool { return true })
	if len(packages) == 0 && !s.unlisted {
		return nil, nil
	}
	image, err := describe(s.v, name)
	image.Packages, image.More = messagesOf(packages), more
	return image, err
}

func describe(v *meta.View, name meta.ManifestName) (*adminv1.PackageImage, error) {
	found := v.DescribeImage(name.Repository, name.Digest)
	image := &adminv1.PackageImage{
		Repository: name.Repository, Digest: name.Digest.String(), Tags: found.Tags, Truncated: found.Truncated, Platform: found.Platform,
	}
	for _, index := range found.Indexes {
		image.Indexes = append(image.Indexes, index.String())
	}
	var lastPull int64
	for _, d := range append(slices.Clip(found.Indexes), name.Digest) {
		pulls, err := v.Pulls(name.Repository, d)
		if err != nil {
			return image, err
		}
		lastPull = max(lastPull, pulls.GetLastWallTime())
	}
	if lastPull > 0 {
		image.LastPull = timestamppb.New(time.Unix(0, lastPull))
	}
	return image, nil
}
