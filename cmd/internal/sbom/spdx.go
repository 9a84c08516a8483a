package sbom

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"strings"

	"github.com/spdx/tools-golang/spdx/v2/common"
	spdx "github.com/spdx/tools-golang/spdx/v2/v2_3"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// spdxPackage lacks the library's UnmarshalJSON, so that spdxJSON can override fields.
type spdxPackage spdx.Package

// spdxJSON is a package without the fields whose syntax the library enforces. A misspelled supplier must not hide a document
// from a search.
type spdxJSON struct {
	spdxPackage
	ID          ignored `json:"SPDXID"`
	Supplier    ignored `json:"supplier"`
	Originator  ignored `json:"originator"`
	Annotations ignored `json:"annotations"`
}

func (p *parser) addSPDXJSON(pkg *spdxJSON) error { return p.addSPDX(&pkg.spdxPackage) }

func (p *parser) addSPDX(pkg *spdxPackage) error {
	purl := ""
	for _, ref := range pkg.PackageExternalReferences {
		if ref != nil && ref.RefType == common.TypePackageManagerPURL {
			purl = cmp.Or(purl, ref.Locator)
		}
	}
	if pkg.PrimaryPackagePurpose == "CONTAINER" || (pkg.PrimaryPackagePurpose == "FILE" && purl == "") {
		return nil
	}
	return p.add(pkg.PackageName, pkg.PackageVersion, purl, []string{pkg.PackageLicenseConcluded, pkg.PackageLicenseDeclared})
}

// returnToNewline makes a carriage return end a line.
func returnToNewline(r rune) rune {
	if r == '\r' {
		return '\n'
	}
	return r
}

func (p *parser) parseTagValue(r io.Reader) error {
	p.Format = "spdx"
	var pkg spdxPackage
	fields := map[string]*string{
		"PackageVersion":          &pkg.PackageVersion,
		"PackageLicenseConcluded": &pkg.PackageLicenseConcluded,
		"PackageLicenseDeclared":  &pkg.PackageLicenseDeclared,
		"PrimaryPackagePurpose":   &pkg.PrimaryPackagePurpose,
	}
	lines, inText := bufio.NewScanner(transform.NewReader(r, runes.Map(returnToNewline))), false
	lines.Buffer(nil, maxEntryBytes)
	for lines.Scan() {
		line := lines.Text()
		tag, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		value = strings.TrimSpace(value)
		switch {
		case inText || strings.HasPrefix(value, "<text>"):
			inText = !strings.Contains(line, "</text>")
		case tag == "PackageName":
			if err := p.addSPDX(&pkg); err != nil {
				return err
			}
			pkg = spdxPackage{PackageName: value}
		case tag == "ExternalRef":
			if _, purl, ok := strings.Cut(value, " purl "); ok {
				pkg.PackageExternalReferences = []*spdx.PackageExternalReference{{RefType: common.TypePackageManagerPURL, Locator: purl}}
			}
		case fields[tag] != nil:
			*fields[tag] = value
		}
	}
	switch {
	case errors.Is(lines.Err(), bufio.ErrTooLong):
		return errEntry
	case inText:
		return io.ErrUnexpectedEOF
	}
	return cmp.Or(lines.Err(), p.addSPDX(&pkg))
}
