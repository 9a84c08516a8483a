package sbom

import "strings"

// Extent says how much of an image a document lists, as far as the document shows.
type Extent uint32

const (
	// NoContents describes a document that names only its subject, images, source code or the operating system.
	NoContents Extent = iota
	// WithoutBase describes a document that may lack the packages of the base image: an application's SBOM, or a VEX document.
	WithoutBase
	// WithoutSources describes a document that has libraries of a distribution, but names no source package.
	WithoutSources
	// WithoutPrograms describes a document of Trivy, which omits most programs that no package manager installed.
	WithoutPrograms
	// Complete describes any other document that has the packages of a distribution, or the image as its subject.
	Complete
)

// contents collects the evidence for the Extent of a document.
type contents struct {
	items, images, packages                   int
	hasDistribution, hasLibraries, hasSources bool
	hasSystem, hasVulnerabilities             bool
	// hasSubject is true if one of the items is the document's subject.
	hasSubject bool
	// byTrivy is true if the document has Trivy's namespace or property, or names a source package as only Trivy does.
	byTrivy bool
}

func (c *contents) count(it item, purl string) {
	c.items++
	switch kind, _, _ := strings.Cut(strings.TrimPrefix(purl, "pkg:"), "/"); {
	case it.kind == "container", kind == "oci", kind == "docker":
		c.images++
	case it.isSubject:
		c.hasSubject = true
	case it.kind == "file" && purl == "", it.kind == "source":
	case strings.HasPrefix(it.kind, "operating"): // each format spells "operating system" differently
		c.hasSystem = true
	case kind == "deb", kind == "rpm", kind == "apk", kind == "alpm":
		c.packages++
		c.hasDistribution = true
		c.hasLibraries = c.hasLibraries || strings.Contains(it.name, "lib")
		c.hasSources = c.hasSources || it.source != ""
	default:
		c.packages++
	}
}

func (c *contents) extent() Extent {
	switch {
	case c.packages == 0, c.items == 1 && c.hasSubject:
		return NoContents
	case c.hasVulnerabilities && !c.hasSystem: // unlike a scanner's SBOM, a VEX document names only the packages of its statements
		return WithoutBase
	case c.hasLibraries && !c.hasSources: // Syft omits a source that equals its package, which is rare for a library
		return WithoutSources
	case !c.hasDistribution && c.images != 1: // ko names the base image as a second image
		return WithoutBase
	case c.byTrivy:
		return WithoutPrograms
	}
	return Complete
}
