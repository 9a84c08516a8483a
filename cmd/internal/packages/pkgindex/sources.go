package pkgindex

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
)

// placeReport marks the source that has the vulnerable packages of an image's scan reports.
const placeReport = "report"

// imageSources has the sources of a manifest's packages.
type imageSources struct {
	isImage bool
	all     []meta.PackageSource
	// reported has the vulnerable packages of the scan reports.
	reported []sbom.Package
}

func sourcesOf(v *meta.View, name meta.ManifestName) (s imageSources, err error) {
	s.all, s.isImage, err = v.PackageSources(name)
	if err != nil || !s.isImage {
		return s, err
	}
	s.reported, err = v.ReportedPackages(name)
	return s, err
}

// withReport adds the source at placeReport, which has no blob. It has the reported packages that the scanners' lists lack, because a
// list may be absent, unusable or outdated.
func (r *reader) withReport(s imageSources) imageSources {
	if len(s.reported) == 0 {
		return s
	}
	var ids idSet
	for _, source := range s.all {
		if source.Place == "scanner" {
			r.eachPackage(r.document(source).id, ids.add)
		}
	}
	listed := map[[2]string]bool{}
	r.readPackages(ids, func(p sbom.Package) { listed[[2]string{p.Name, p.Version}] = true })
	s.reported = slices.DeleteFunc(slices.Clone(s.reported), func(p sbom.Package) bool { return listed[[2]string{p.Name, p.Version}] })
	if len(s.reported) > 0 {
		slices.SortFunc(s.reported, sbom.Compare)
		hash := sha256.New()
		for _, p := range s.reported {
			fmt.Fprint(hash, encodePackage(p))
		}
		// The prefix keeps the key apart from the digest of any blob that somebody could push.
		s.all = append(s.all, meta.PackageSource{Digest: meta.Digest(hash.Sum([]byte(placeReport))), Place: placeReport})
	}
	return s
}
