package pkgindex

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxCandidates limits the packages that are read to rule names out. Beyond it, every name is looked up in its image.
const maxCandidates = 20_000

// WithAliases calls search with the other names of the packages that match q. It returns the coverage of the package lists in the
// repositories for which covers returns true.
func (x *Index) WithAliases(
	ctx context.Context, v *meta.View, covers func(repository string) bool, q pkgquery.Query, search func(meta.PackageAliases) error,
) (*adminv1.PackageCoverage, error) {
	q.HasVersion = true // a scanner cannot assess a package of an unknown version, so these are always counted
	return x.query(ctx, v, covers, q, func(found *selection) error {
		a := &aliases{selection: found.selectPackages(ctx, found.packages.has, pkgquery.HasAliases()), v: v}
		if a.packages.count() <= maxCandidates {
			a.candidates = a.namesOf(a.packages)
		}
		err := search(a)
		return cmp.Or(err, a.viewErr)
	})
}

// aliases implements meta.PackageAliases. A match depends only on the image's own lists, so the SBOMs of other repositories
// neither change a result nor show in it.
type aliases struct {
	*selection
	v       *meta.View
	viewErr error
	// candidates has the names of all selected packages, or is nil if there are too many.
	candidates map[string]bool
	// ids and names are those of the selected packages in image.
	image meta.ManifestName
	ids   idSet
	names map[string]bool
}

func (a *aliases) MayMatch(name string) bool { return a.candidates == nil || a.candidates[name] }

func (a *aliases) Matches(image meta.ManifestName, name string) bool {
	if image != a.image && a.viewErr == nil {
		a.ids, a.viewErr = a.inImage(a.v, image, a.ids)
		a.image, a.names = image, a.namesOf(a.ids)
	}
	return a.names[name]
}

func (r *reader) namesOf(ids idSet) map[string]bool {
	names := map[string]bool{}
	r.readPackages(ids, func(p sbom.Package) { names[p.Name] = true })
	return names
}
