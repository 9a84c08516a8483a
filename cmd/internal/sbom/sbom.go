// Package sbom reads the packages of a software bill of materials: SPDX 2 as JSON or tag-value, and CycloneDX as JSON or XML.
// The document may be the predicate of an in-toto statement, which may be in a DSSE envelope or a Sigstore bundle.
//
// The libraries of both formats load whole documents. This package streams a document, and decodes one package at a time into
// their types.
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

	"github.com/package-url/packageurl-go"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// MaxSize limits a document, in bytes. The caller of Parse enforces it.
	MaxSize = 64 << 20
	// MaxPackages limits the distinct packages of a document, and maxListBytes the sum of their texts.
	MaxPackages, maxListBytes = 50_000, 6 << 20
	// MaxText is the length in bytes at which a name, version or package URL is cut, and maxLicense that of a license.
	MaxText, maxLicense = 512, 4096
	// maxNesting limits the envelopes and statements around a document.
	maxNesting = 5
)

var (
	errFormat = errors.New("unsupported format: expected SPDX 2 (JSON or tag-value) or CycloneDX (JSON or XML), without compression")
	errLimit  = errors.New("the document is too large")
)

// Package is a software package. Only Name is always set.
type Package struct {
	// Name includes the group of a Maven package, as in org.slf4j:slf4j-api.
	Name, Version string
	// PURL is the package URL without qualifiers and subpath.
	PURL string
	// License is an SPDX expression, in which names may replace IDs.
	License string
}

// Compare orders packages by name, and then by their other fields.
func Compare(a, b Package) int {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Version, b.Version), strings.Compare(a.PURL, b.PURL), strings.Compare(a.License, b.License))
}

// Document is the content of an SBOM.
type Document struct {
	// Format is spdx or cyclonedx.
	Format string
	// Packages are distinct and sorted. They include neither files nor the image itself.
	Packages []Package
}

// parser collects the packages of one document.
type parser struct {
	Document
	bytes, nesting int
}

// Parse reads a document, not necessarily to its end. The error's text is meant for the document's author.
func Parse(r io.Reader) (_ Document, err error) {
	// Every node reads every document, so a panic in a library would stop all nodes, and again after each restart.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the document cannot be parsed: %v", cause)
		}
	}()
	var p parser
	err = cmp.Or(p.parse(r), p.compact())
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

func (p *parser) add(name, version, purl string, licenses []string) error {
	if i := strings.IndexAny(purl, "?#"); i >= 0 {
		purl = purl[:i]
	}
	purl = cleanText(purl, MaxText)
	if strings.HasPrefix(purl, "pkg:maven/") && !strings.Contains(name, ":") {
		if u, err := packageurl.FromString(purl); err == nil && u.Namespace != "" {
			name = u.Namespace + ":" + u.Name
		}
	}
	pkg := Package{cmp.Or(cleanText(name, MaxText), purl), cleanText(version, MaxText), purl, cleanText(joinLicenses(licenses), maxLicense)}
	if pkg.Name == "" {
		return nil
	}
	p.Packages = append(p.Packages, pkg)
	p.bytes += pkg.size()
	if len(p.Packages) > MaxPackages*5/4 || p.bytes > maxListBytes*5/4 {
		return p.compact()
	}
	return nil
}

func (p Package) size() int { return len(p.Name) + len(p.Version) + len(p.PURL) + len(p.License) }

// cleanText copies its result, so that a part of a long text does not keep the whole text in memory.
func cleanText(s string, n int) string { return strings.Clone(meta.Line(s, n)) }

// compact removes duplicates, and checks the limits of the list.
func (p *parser) compact() error {
	slices.SortFunc(p.Packages, Compare)
	p.Packages, p.bytes = slices.Compact(p.Packages), 0
	for _, pkg := range p.Packages {
		p.bytes += pkg.size()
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
