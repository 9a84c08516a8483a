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

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxMatches limits the packages of one image in a result.
	maxMatches = 20
	// maxPageBytes ends a page early.
	maxPageBytes = 1 << 20
)

// search is the state of one call of Index.Search.
type search struct {
	*selection
	v        *meta.View
	unlisted bool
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
	q, err := queryOf(req)
	if err != nil {
		return nil, err
	}
	s := search{v: v, unlisted: req.GetUnlisted(), size: size, bytes: maxPageBytes}
	s.out = &adminv1.SearchPackagesResponse{}
	if token := req.GetPageToken(); token != "" {
		repository, digest, _ := strings.Cut(token, "@")
		d, err := meta.ParseDigest(digest)
		if err != nil || meta.ParseRepository(repository) != nil {
			return nil, invalidToken(token)
		}
		s.after = imageKey(rowImage, meta.ManifestName{Repository: repository, Digest: d})
	}
	s.out.Coverage, err = x.query(ctx, v, covers, q, func(found *selection) error {
		s.selection = found
		return s.walk(ctx, covers)
	})
	return s.out, err
}

// queryOf validates a search. It returns no clauses for a request for unlisted images.
func queryOf(req *adminv1.SearchPackagesRequest) (pkgquery.Query, error) {
	s := pkgquery.Search{Name: req.GetName(), Version: req.GetVersion(), PURL: req.GetPurl(), License: req.GetLicense()}
	s.Exact = req.GetExact()
	if !req.GetUnlisted() {
		q, err := pkgquery.Parse(s)
		return q, invalid(err)
	}
	if strings.TrimSpace(s.Name+s.Version+s.PURL+s.License) != "" {
		return pkgquery.Query{}, invalid(field.Errorf("unlisted", "cannot be combined with a name, a version, a package URL or a license"))
	}
	return pkgquery.Query{}, nil
}

// invalid marks an error, which may be nil, as caused by an invalid request.
func invalid(err error) error {
	if err == nil {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_SCANNER, "%w", err)
}

func invalidToken(token string) error {
	return invalid(field.Errorf("page_token", "got %.80q, expected a token from this list: start at the first page", token))
}

// query calls fn with the packages that match q, and returns the coverage of the search.
func (x *Index) query(
	ctx context.Context, v *meta.View, covers func(repository string) bool, q pkgquery.Query, fn func(*selection) error,
) (*adminv1.PackageCoverage, error) {
	c := &adminv1.PackageCoverage{Ambiguous: q.Ambiguous}
	state, err := x.read(ctx, v, func(r *reader) error {
		found, unknown := r.selectPackages(ctx, anyPackage, q.Clauses...), &selection{}
		if q.HasVersion {
			unknown = r.selectPackages(ctx, found.packages.has, pkgquery.UnknownVersion())
		}
		similar := r.selectPackages(ctx, func(id uint32) bool { return !found.packages.has(id) }, q.AnyGroup...)
		r.eachRepository(ctx, covers, func(repository string, n imageCounts) bool {
			c.Images += n.images
			c.Unlisted += n.unlisted
			c.Partial += n.partial
			c.WithoutPrograms += n.withoutPrograms
			c.UnknownVersion += unknown.countImages(repository)
			c.OtherGroup += similar.countImages(repository)
			if n.unread > 0 {
				c.Problem = problemStore
			}
			return true
		})
		return fn(found)
	})
	c.Problem = cmp.Or(state.problem, c.GetProblem())
	c.Indexing = state.indexing || c.GetProblem() != ""
	return c, err
}

// eachRepository calls fn for the covered repositories until it returns false.
func (r *reader) eachRepository(ctx context.Context, covers func(repository string) bool, fn func(string, imageCounts) bool) {
	r.scan([]byte{rowCounts}, func(key, value []byte) bool {
		repository := string(key[1:])
		return ctx.Err() == nil && (!covers(repository) || fn(repository, decodeCounts(value)))
	})
}

// walk fills the page.
func (s *search) walk(ctx context.Context, covers func(repository string) bool) (err error) {
	if s.packages == nil && !s.unlisted {
		return nil
	}
	s.iterate([]byte{rowImage}, func(it *pebble.Iterator) {
		s.eachRepository(ctx, covers, func(repository string, n imageCounts) bool {
			if !s.unlisted || n.unlisted+n.partial+n.withoutPrograms > 0 {
				err = s.walkRepository(it, repository)
			}
			return err == nil && it.Error() == nil && s.out.NextPageToken == "" // another seek would clear the iterator's error
		})
	})
	return err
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
	if !s.mayMatch(row) {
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

func (s *search) mayMatch(row []byte) bool {
	if s.unlisted {
		return row[0]&imageListed == 0 || row[0]&(imagePartial|imageWithoutPrograms) != 0
	}
	return s.inRow(row)
}

// verify returns an image if it matches with the sources that it has in the caller's view, or nil.
func (s *search) verify(name meta.ManifestName) (*adminv1.PackageImage, error) {
	if _, err := s.v.Manifest(name.Repository, name.Digest); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	var err error
	s.matches, err = s.inImage(s.v, name, s.matches)
	if err != nil {
		return nil, err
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
