// Package sbom reads the packages of a software bill of materials: SPDX 2 as JSON or tag-value, SPDX 3 as JSON, and CycloneDX as
// JSON or XML. The document may be the predicate of an in-toto statement, which may be in a DSSE envelope or a Sigstore bundle.
//
// The libraries of both formats load whole documents. This package streams a document, and decodes only the fields that a
// search needs.
//
// # Guarantees
//
//   - The result depends only on the content, not on a media type.
//   - Memory is limited by the size of one entry and of the resulting list, not by the size of the document.
//   - All texts are single printable lines of limited length.
//
// # Non-guarantees
//
//   - Signatures and the subjects of statements are not verified, and a document is not validated against its schema.
package sbom

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
)

const (
	// MaxSize limits a document, in bytes. The caller of Parse enforces it.
	MaxSize = 64 << 20
	// MaxPackages limits the distinct packages of a document, and maxListBytes the sum of their texts.
	MaxPackages, maxListBytes = 50_000, 6 << 20
	// MaxText is the length in bytes at which a name, version or package URL is cut, and maxLicense that of a license.
	MaxText, maxLicense = 512, 4096
	// maxReferenceBytes limits the elements that are kept until the end of a document, because others may refer to them.
	maxReferenceBytes = 32 << 20
	// maxNesting limits the envelopes and statements around a document.
	maxNesting = 5
)

var (
	errFormat = errors.New("unsupported format: expected SPDX (JSON or tag-value) or CycloneDX (JSON or XML), without compression")
	errLimit  = errors.New("the document is too large")
)

// Package is a software package.
type Package = pkgquery.Package

// Compare orders packages by name, and then by their other fields.
func Compare(a, b Package) int {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Version, b.Version), strings.Compare(a.PURL, b.PURL), strings.Compare(a.License, b.License),
		strings.Compare(a.Source, b.Source), strings.Compare(a.SourceVersion, b.SourceVersion), strings.Compare(a.OtherURLs, b.OtherURLs))
}

// Document is the content of an SBOM.
type Document struct {
	// Format is spdx or cyclonedx.
	Format string
	// Packages are distinct and sorted. They include neither files nor the image itself.
	Packages []Package
	Extent   Extent
}

// parser collects the packages of one document.
type parser struct {
	Document
	bytes, referenceBytes, nesting int
	contents                       contents
	// licenseNames has the names of an SPDX document's own licenses, by their IDs.
	licenseNames map[string]string
	graph        graph
}

// Parse reads a document, not necessarily to its end. The error's text is meant for the document's author.
func Parse(r io.Reader) (_ Document, err error) {
	// Every node reads every document, so a panic in a library would stop all nodes, and again after each restart.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the document cannot be parsed: %v", cause)
		}
	}()
	p := parser{licenseNames: map[string]string{}, graph: newGraph()}
	err = cmp.Or(p.parse(r), p.addGraph(), p.nameLicenses(), p.compact())
	p.Extent = p.contents.extent()
	switch {
	case errors.Is(err, errFormat), errors.Is(err, errLimit):
		return Document{}, err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return Document{}, errors.New("the document is malformed: it is empty or truncated")
	case err != nil:
		return Document{}, fmt.Errorf("the document is malformed: %w", err)
	case p.Format == "":
		return Document{}, errFormat
	}
	return p.Document, nil
}

func (p *parser) parse(r io.Reader) error {
	text := bufio.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)))
	start, err := text.Peek(text.Size())
	start = bytes.TrimSpace(start)
	switch {
	case len(start) == 0:
		return err
	case start[0] == '{':
		return p.parseSingleJSON(text)
	case start[0] == '<':
		return p.parseXML(text)
	case bytes.Contains(start, []byte("SPDXVersion:")):
		return p.parseTagValue(text)
	}
	return errFormat
}

// reserve counts an element with n bytes of text toward maxReferenceBytes.
func (p *parser) reserve(n int) error {
	const overhead = 100
	p.referenceBytes += n + overhead
	if p.referenceBytes > maxReferenceBytes {
		return fmt.Errorf("%w: the limit is %d MiB of packages, licenses and their relationships", errLimit, maxReferenceBytes>>20)
	}
	return nil
}

func (p *parser) add(pkg Package) error {
	p.Packages = append(p.Packages, pkg)
	p.bytes += sizeOf(pkg)
	if len(p.Packages) > MaxPackages*5/4 || p.bytes > maxListBytes*5/4 {
		return p.compact()
	}
	return nil
}

func sizeOf(p Package) int {
	return len(p.Name) + len(p.Version) + len(p.PURL) + len(p.License) + len(p.Source) + len(p.SourceVersion) + len(p.OtherURLs)
}

// cleanText copies its result, so that a part of a long text does not keep the whole text in memory.
func cleanText(s string, n int) string { return strings.Clone(meta.Line(s, n)) }

// compact removes duplicates, and checks the limits of the list.
func (p *parser) compact() error {
	slices.SortFunc(p.Packages, Compare)
	p.Packages, p.bytes = slices.Compact(p.Packages), 0
	for _, pkg := range p.Packages {
		p.bytes += sizeOf(pkg)
	}
	if len(p.Packages) > MaxPackages || p.bytes > maxListBytes {
		return fmt.Errorf("%w: the limit is %d packages with %d MiB of names, versions, URLs and licenses",
			errLimit, MaxPackages, maxListBytes>>20)
	}
	return nil
}

func joinLicenses(all []string) string {
	all = slices.Compact(slices.DeleteFunc(all, func(l string) bool { return l == "" || l == "NOASSERTION" || l == "NONE" }))
	for i, license := range all {
		if len(all) > 1 && strings.Contains(license, " OR ") {
			all[i] = "(" + license + ")"
		}
	}
	return strings.Join(all, " AND ")
}
