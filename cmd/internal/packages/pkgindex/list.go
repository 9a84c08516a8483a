package pkgindex

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const problemNoImage = "the manifest has no container image, and the SBOMs of charts and other artifacts are not indexed"

// List returns a page of at most size packages of the image d, and all its documents. It does not check permissions.
func (x *Index) List(
	ctx context.Context, v *meta.View, d meta.Digest, req *adminv1.ListPackagesRequest, size int,
) (*adminv1.ListPackagesResponse, error) {
	token, err := base64.RawURLEncoding.DecodeString(req.GetPageToken())
	after := decodePackage(string(token))
	if err != nil || (len(token) > 0 && encodePackage(after) != string(token)) {
		return nil, invalidToken(req.GetPageToken())
	}
	platforms, err := v.Platforms(req.GetRepository(), d)
	if err := cmp.Or(err, invalid(pkgquery.CheckText("search", req.GetSearch()))); err != nil {
		return nil, err
	}
	out, matches := &adminv1.ListPackagesResponse{Digest: d.String()}, listFilter(req.GetSearch())
	state, err := x.read(ctx, v, func(r *reader) error {
		var ids idSet
		for _, platform := range platforms {
			documents, err := r.documentsOf(v, meta.ManifestName{Repository: req.GetRepository(), Digest: platform}, &ids)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			out.Documents = append(out.Documents, documents...)
		}
		if !slices.ContainsFunc(out.GetDocuments(), func(d *adminv1.PackageDocument) bool { return d.GetSource() != "" }) {
			out.Documents = nil // no platform has a list
		}
		if len(platforms) == 0 {
			out.Documents = []*adminv1.PackageDocument{{Image: d.String(), Problem: problemNoImage}}
		}
		packages, more := r.firstPackages(ids, size, func(p sbom.Package) bool {
			return sbom.Compare(p, after) > 0 && matches(p)
		})
		out.Packages = messagesOf(packages)
		if more {
			out.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(encodePackage(packages[size-1])))
		}
		out.Indexing = r.err != nil || slices.ContainsFunc(out.GetDocuments(), (*adminv1.PackageDocument).GetPending)
		return nil
	})
	if out.GetIndexing() {
		out.Problem = state.problem
		if !state.indexing {
			out.Problem = problemStore
		}
	}
	return out, err
}

// listFilter returns a filter for the packages that contain text, or that a search for text finds.
func listFilter(text string) func(sbom.Package) bool {
	text = strings.ToLower(strings.TrimSpace(text))
	q, err := pkgquery.Parse(pkgquery.Search{Name: text})
	isQuery := err == nil
	return func(p sbom.Package) bool {
		return strings.Contains(strings.ToLower(p.Name+"\n"+p.Source+"\n"+p.PURL+"\n"+p.License), text) || (isQuery && q.Matches(p))
	}
}

// documentsOf describes the sources of a single-platform image, and adds their packages to ids. An image without a list gets
// an entry with only a problem, so that the packages of its report or of other platforms do not look complete.
func (r *reader) documentsOf(v *meta.View, image meta.ManifestName, ids *idSet) (out []*adminv1.PackageDocument, _ error) {
	platform := v.DescribeImage(image.Repository, image.Digest).Platform
	sources, err := sourcesOf(v, image)
	if sources.isImage && len(sources.all) == 0 {
		problem := "the platform " + cmp.Or(platform, image.Digest.String()) + " has no package list"
		out = append(out, &adminv1.PackageDocument{Image: image.Digest.String(), Platform: platform, Problem: problem})
	}
	best := sbom.NoContents
	for _, source := range sources.all {
		best = max(best, r.document(source).extent)
	}
	for _, source := range r.withReport(sources).all {
		d := r.document(source)
		r.eachPackage(d.id, ids.add)
		digest, omission := "", "a scan report names only the vulnerable packages"
		if source.Place != placeReport {
			digest, omission = source.Digest.String(), omissions[d.extent]
			if d.id == 0 && source.Blob == nil {
				d.problem = cmp.Or(d.problem, "the document is missing from the store: push it again, or scan the image again")
			}
		}
		isSuperseded := best == sbom.Complete || (best == sbom.WithoutPrograms && d.extent < best)
		if isSuperseded || d.id == 0 || d.problem != "" {
			omission = ""
		}
		out = append(out, &adminv1.PackageDocument{
			Digest: digest, Size: source.Blob.GetSize(), MediaType: source.MediaType, Source: source.Place,
			Format: d.format, Image: image.Digest.String(), Platform: platform, Packages: int32(d.packages), Omission: omission,
			Problem: d.problem, Pending: d.id == 0 && d.problem == "", FileName: fileName(source, d.format),
		})
	}
	return out, err
}

var omissions = map[sbom.Extent]string{
	sbom.NoContents:      "the document does not list the contents of the image: attach an SBOM of the image, or scan it with Trivy",
	sbom.WithoutBase:     "the document may lack the packages of the base image: attach an SBOM of the whole image",
	sbom.WithoutSources:  "the list names no source packages: scan the image again, or attach an SBOM from Syft or Trivy",
	sbom.WithoutPrograms: "Trivy omits most programs that no package manager installed: to list them, attach an SBOM from Syft",
}

// fileName returns "" for a source that cannot be downloaded.
func fileName(source meta.PackageSource, format string) string {
	if source.Blob == nil {
		return ""
	}
	_, digits, _ := strings.Cut(source.Digest.String(), ":")
	name := "sbom-" + digits[:12] + map[string]string{"spdx": ".spdx", "cyclonedx": ".cdx"}[format]
	switch {
	case source.MediaType == "text/spdx":
		return name
	case strings.Contains(source.MediaType, "xml"):
		return name + ".xml"
	}
	return name + ".json"
}

// firstPackages returns the first n packages by name among those that keep accepts, and whether there are more.
func (r *reader) firstPackages(ids idSet, n int, keep func(sbom.Package) bool) (first []sbom.Package, more bool) {
	r.readPackages(ids, func(p sbom.Package) {
		if keep(p) {
			i, _ := slices.BinarySearchFunc(first, p, sbom.Compare)
			first = slices.Insert(first, i, p)
		}
		if len(first) > n {
			first, more = first[:n], true
		}
	})
	return first, more
}

func (r *reader) readPackages(ids idSet, fn func(sbom.Package)) {
	r.iterate([]byte{rowPackage}, func(it *pebble.Iterator) {
		for id := range ids.all() {
			if !it.SeekGE(idKey(rowPackage, id)) {
				return
			}
			fn(decodePackage(string(it.Value())))
		}
	})
}

// messagesOf converts sorted packages. It omits a package if the next one only adds details.
func messagesOf(packages []sbom.Package) (out []*adminv1.Package) {
	for i, p := range packages {
		if i+1 == len(packages) || !addsDetails(packages[i+1], p) {
			out = append(out, &adminv1.Package{Name: p.Name, Version: p.Version, Purl: p.PURL, License: p.License, Source: p.Source})
		}
	}
	return out
}

func addsDetails(next, p sbom.Package) bool {
	keeps := func(next, text string) bool { return text == "" || text == next }
	return next.Name == p.Name && next.Version == p.Version &&
		keeps(next.PURL, p.PURL) && keeps(next.License, p.License) && keeps(next.Source, p.Source)
}
