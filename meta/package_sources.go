package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// MaxPackageSources limits the attached SBOMs of one image. The newest are used.
	MaxPackageSources = 16
	// maxSourceManifests limits the indexes and attachments that are read for one image.
	maxSourceManifests = 1000
)

// PackageSource is a blob that lists the packages of an image: an attached SBOM, or a scanner's package list.
type PackageSource struct {
	// Digest is empty for SBOMs that cannot be listed.
	Digest    Digest
	MediaType string
	// Place is referrer, tag, index or scanner.
	Place string
	// Blob is nil if the content is lost, or if Problem is set.
	Blob *metav1.Blob
	// Problem says why the blob must not be read for this image.
	Problem string
	// Unassessed is true for the list of a scanner that does not support the image.
	Unassessed bool

	pushed uint64
}

// predicateKeys are the annotations in which BuildKit, cosign 2 and cosign 3 record an attestation's predicate type.
var predicateKeys = []string{"in-toto.io/predicate-type", "predicateType", "dev.sigstore.bundle.predicateType"}

// DocumentOf returns the kind and format of a manifest's layer, or nil if it is neither an SBOM nor a VEX document. The
// first recognized media type or predicate type decides. It matches substrings, because each format has many spellings.
func DocumentOf(manifest *metav1.Manifest, mediaType string, annotations map[string]string) *metav1.Document {
	types := []string{mediaType}
	for _, key := range predicateKeys {
		types = append(types, annotations[key])
	}
	types = append(types, manifest.GetArtifactType())
	for _, a := range manifest.GetAnnotations() {
		if slices.Contains(predicateKeys, a.GetKey()) {
			types = append(types, a.GetValue())
		}
	}
	for _, t := range types {
		t = strings.ToLower(t)
		for _, format := range []string{"openvex", "csaf", "cyclonedx", "spdx", "syft", "harbor"} {
			switch {
			case !strings.Contains(t, format):
			case strings.Contains(t, "vex") || format == "csaf":
				return &metav1.Document{Kind: "vex", Format: format}
			case format != "harbor" || strings.Contains(t, "sbom"):
				return &metav1.Document{Kind: "sbom", Format: format}
			}
		}
	}
	return nil
}

// annotatedManifest holds the descriptors of an image manifest or an index.
type annotatedManifest struct{ Layers, Manifests []annotatedDescriptor }

type annotatedDescriptor struct {
	MediaType, Digest string
	Annotations       map[string]string
}

func (r *rows) annotatedManifest(d Digest) (m annotatedManifest) {
	_ = json.Unmarshal(r.body(d), &m) // a large manifest has no body here
	return m
}

// sourceSearch finds the attached SBOMs of one image.
type sourceSearch struct {
	v     *View
	image ManifestName
	found []PackageSource
	// read counts the manifests that were read.
	read int
}

// PackageSources returns the sources of a single-platform image. An SBOM of an index applies to all its platforms. isImage
// is false for any other manifest, and for one that does not exist. It checks no permissions, and does not hide a
// repository that is being deleted or restored.
func (v *View) PackageSources(image ManifestName) (sources []PackageSource, isImage bool, err error) {
	if !v.isContainerImage(image) {
		return nil, false, v.err
	}
	s := sourceSearch{v: v, image: image}
	lineage := walkRelatives(image.Digest, func(from Digest, n int) []Digest { return v.parents(image.Repository, from, n) })
	for _, subject := range lineage.all {
		s.searchSubject(subject)
	}
	sources = s.newest()
	v.scan(digestKey(nil, rangeReport, image.Digest), nil, func(k, value []byte) bool {
		scanner, _ := cutName(k[1+len(image.Digest):])
		if report := (&metav1.Report{}); v.decode(k, value, report) && len(report.GetPackages()) > 0 && v.scans(scanner, image.Repository) {
			sources = append(sources, PackageSource{
				Digest: Digest(report.GetPackages()), MediaType: "application/vnd.cyclonedx+json", Place: "scanner",
				Unassessed: isUnscannable(v.effectiveReport(image.Digest, scanner)),
			})
		}
		return true
	})
	for i, source := range sources {
		if blob := v.blob(source.Digest); source.Problem == "" && !blob.GetLost() {
			sources[i].Blob = blob
		}
	}
	return sources, true, v.err
}

// ReportedPackages returns the distinct vulnerable packages in the reports of an image.
func (v *View) ReportedPackages(image ManifestName) (packages []pkgquery.Package, _ error) {
	seen := map[pkgquery.Package]bool{}
	for _, scanner := range v.scanners() {
		report := v.report(image.Digest, scanner.GetName())
		if totalFindings(report) == 0 || !appliesTo(scanner.GetRepositories(), image.Repository) {
			continue
		}
		prefix := reportKey(nil, rangeFinding, image.Digest, scanner.GetName())
		v.scan(prefix, nil, func(k, _ []byte) bool {
			if p := packageOfFinding(k[len(prefix):]); p.Name != "" && !seen[p] {
				seen[p] = true
				packages = append(packages, p)
			}
			return true
		})
	}
	return packages, v.err
}

func (v *View) scans(scanner, repository string) bool {
	return slices.ContainsFunc(v.scanners(), func(s *metav1.Scanner) bool {
		return s.GetName() == scanner && appliesTo(s.GetRepositories(), repository)
	})
}

// isContainerImage reports whether a manifest exists and can be run. Unlike policies, it excludes cosign's attachments
// that are not JSON, which have the config of an image.
func (v *View) isContainerImage(m ManifestName) bool {
	row := v.manifest(m.Repository, m.Digest)
	if row == nil || len(row.GetChildren()) > 0 {
		return false
	}
	if row.GetLarge() {
		return nature(row.GetNature()).runnable()
	}
	return classify(v.body(m.Digest), func(mediaType string) bool {
		return isStatement(mediaType) || mediaType == "text/spdx" || mediaType == "application/vnd.cyclonedx+xml"
	}).runnable()
}

// searchSubject adds the SBOMs that are attached to the image, or to one of its indexes.
func (s *sourceSearch) searchSubject(subject Digest) {
	s.read++
	if s.read > maxSourceManifests {
		return
	}
	s.v.eachAttachment(s.image.Repository, s.image.Digest, subject, func(d Digest, place string) bool {
		s.searchManifest(d, place)
		return s.read <= maxSourceManifests
	})
}

// eachAttachment calls visit, until it returns false, for the manifests that may hold documents about a platform. subject is the
// platform or one of its indexes.
func (r *rows) eachAttachment(repository string, platform, subject Digest, visit func(d Digest, place string) bool) {
	more := true
	for _, tag := range tagsOfSubject(subject) {
		if strings.HasSuffix(tag, ".att") || strings.HasSuffix(tag, ".sbom") {
			d := Digest(r.tag(repository, tag).GetDigest())
			more = more && (d == "" || visit(d, "tag"))
		}
	}
	prefix := inRepository(nil, rangeReferrer, repository, subject)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		_, d := cutName(k[len(prefix):])
		more = more && visit(Digest(d), "referrer")
		return more
	})
	if subject == platform || !more {
		return
	}
	// See https://github.com/moby/buildkit/blob/master/docs/attestations/attestation-storage.md.
	for _, child := range r.annotatedManifest(subject).Manifests {
		if d, err := ParseDigest(child.Digest); err == nil && child.Annotations["vnd.docker.reference.digest"] == platform.String() {
			more = more && visit(d, "index")
		}
	}
}

// searchManifest adds the SBOMs among the layers of a manifest.
func (s *sourceSearch) searchManifest(d Digest, place string) {
	s.read++
	row := s.v.manifest(s.image.Repository, d)
	if row == nil {
		return
	}
	pushed := row.GetPushed().GetIndex()
	if row.GetLarge() && (place != "referrer" || DocumentOf(row, "", nil).GetKind() == "sbom") {
		problem := fmt.Sprintf("the attached manifest %s is larger than %d KiB, so its SBOMs are not read", d, MaxInlineBody>>10)
		s.found = append(s.found, PackageSource{Place: place, Problem: problem, pushed: pushed})
	}
	for _, layer := range slices.Backward(s.v.annotatedManifest(d).Layers) { // cosign appends the newest
		blob, err := ParseDigest(layer.Digest)
		if err != nil || DocumentOf(row, layer.MediaType, layer.Annotations).GetKind() != "sbom" {
			continue
		}
		source := PackageSource{Digest: blob, MediaType: Line(layer.MediaType, maxName), Place: place, pushed: pushed}
		// A sparse manifest can name a blob that only another repository has.
		if !s.v.has(linkKey(nil, rangeReference, blob, s.image.Repository, d)) {
			source.Problem = "the document is not stored in this repository: push it, or pull it through the cache"
		}
		s.found = append(s.found, source)
		s.read++
	}
}

// newest returns the distinct sources within the limits, newest first.
func (s *sourceSearch) newest() (out []PackageSource) {
	slices.SortStableFunc(s.found, func(a, b PackageSource) int { return cmp.Compare(b.pushed, a.pushed) })
	for _, source := range s.found {
		if slices.ContainsFunc(out, func(other PackageSource) bool { return other.Digest == source.Digest }) {
			continue
		}
		if len(out) == MaxPackageSources {
			return append(out, PackageSource{
				Place: source.Place, Problem: fmt.Sprintf("only the newest %d SBOMs are read: delete the older ones", MaxPackageSources),
			})
		}
		out = append(out, source)
	}
	if s.read > maxSourceManifests {
		problem := fmt.Sprintf("only %d indexes and attachments of the image are searched for SBOMs: delete some", maxSourceManifests)
		out = append(out, PackageSource{Place: "referrer", Problem: problem})
	}
	return out
}

// Covers reports whether a repository is in the scope and may be pulled from by the caller. It need not exist.
func (b Browser) Covers(s Scope, repository string) bool {
	return s.covers(repository) && b.rights.Allows(policy.Pull, repository)
}

// CoversAll reports whether the caller may pull from every repository that can be in the scope. It reads no repository, so the
// result reveals none.
func (b Browser) CoversAll(s Scope) bool {
	if b.rights.Allows(policy.Pull, cmp.Or(s.Pattern, policy.Everything)) {
		return true
	}
	if s.Project == defaultProject && !b.rights.Allows(policy.Pull, "*") {
		return false
	}
	return s.Project != "" && b.rights.Allows(policy.Pull, s.Project+"/**")
}
