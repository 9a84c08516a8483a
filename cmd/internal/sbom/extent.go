package sbom

import "strings"

// Extent says how much of an image a document lists, as far as the document shows.
type Extent uint32

const (
	// NoContents describes a document that names only its subject, images, source code or the operating system.
	NoContents Extent = iota
	// WithoutBase describes a document that has an application's packages, but not those of its base image.
	WithoutBase
	// WithoutSources describes a document that has packages of a distribution, but names no source package.
	WithoutSources
	// Complete describes any other document.
	Complete
)

// contents collects the evidence for the Extent of a document.
type contents struct {
	items, images, packages     int
	hasDistribution, hasSources bool
	// hasSubject is true if one of the items of an SPDX document is its subject.
	hasSubject bool
	// describesApplication is true if the subject is a package, or the document may be a VEX document.
	describesApplication bool
}

func (c *contents) count(it item, purl string) {
	c.items++
	switch kind, _, _ := strings.Cut(strings.TrimPrefix(purl, "pkg:"), "/"); {
	case it.kind == "container", kind == "oci", kind == "docker":
		c.images++
	case it.isSubject:
		c.describesApplication = c.describesApplication || purl != ""
	case it.kind == "file" && purl == "":
	case it.kind == "source", strings.HasPrefix(it.kind, "operating"): // each format spells "operating system" differently
	case kind == "deb", kind == "rpm", kind == "apk", kind == "alpm":
		c.packages++
		c.hasDistribution = true
		c.hasSources = c.hasSources || it.source != ""
	default:
		c.packages++
	}
}

func (c *contents) extent() Extent {
	switch {
	case c.packages == 0, c.items == 1 && c.hasSubject:
		return NoContents
	case c.hasSources:
		return Complete
	case c.hasDistribution:
		return WithoutSources
	case c.images > 1, c.images == 0 && c.describesApplication: // ko names the base image as a second image
		return WithoutBase
	}
	return Complete
}
