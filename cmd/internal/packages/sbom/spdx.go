package sbom

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"regexp"
	"strings"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// spdxPackage has the fields of an SPDX package that a search needs. See usedKeys.
type spdxPackage struct {
	Name                              string `json:"name"`
	Version                           string `json:"versionInfo"`
	PrimaryPackagePurpose, SourceInfo string
	LicenseConcluded, LicenseDeclared string
	ExternalRefs                      []spdxReference
}

type spdxReference struct{ ReferenceLocator string }

func (p *parser) addSPDX(pkg *spdxPackage) error {
	it := item{name: pkg.Name, version: pkg.Version, kind: pkg.PrimaryPackagePurpose}
	it.licenses = []string{pkg.LicenseConcluded, pkg.LicenseDeclared}
	for _, ref := range pkg.ExternalRefs {
		if strings.HasPrefix(ref.ReferenceLocator, "pkg:") {
			it.urls = append(it.urls, ref.ReferenceLocator)
		}
	}
	if source, ok := strings.CutPrefix(pkg.SourceInfo, "built package from: "); ok { // Trivy
		it.source, it.sourceVersion, _ = strings.Cut(source, " ")
	}
	return p.addItem(it)
}

var trivyNamespace = regexp.MustCompile(`^https?://(trivy\.dev|aquasecurity\.github\.io/trivy)/`)

func (p *parser) addNamespace(namespace string) {
	p.contents.byTrivy = p.contents.byTrivy || trivyNamespace.MatchString(namespace)
}

// spdxLicense is a license that the document defines.
type spdxLicense struct{ LicenseID, Name lenientText }

func (p *parser) addLicenseName(l *spdxLicense) error {
	id, name := cleanText(string(l.LicenseID), MaxText), cleanText(string(l.Name), MaxText)
	if name == "" || name == "NOASSERTION" || id == "LicenseRef-"+name {
		return nil
	}
	p.licenseNames[id] = name
	return p.reserve(len(id) + len(name))
}

var licenseRef = regexp.MustCompile(`LicenseRef-[\w.-]+`)

// nameLicenses adds the names to the references to the document's own licenses, whose IDs may be hashes.
func (p *parser) nameLicenses() error {
	if len(p.licenseNames) == 0 {
		return nil
	}
	withName := func(id string) string {
		if name := p.licenseNames[id]; name != "" {
			return name + " (" + id + ")"
		}
		return id
	}
	packages := p.Packages
	p.Packages, p.bytes = nil, 0
	for _, pkg := range packages {
		pkg.License = cleanText(licenseRef.ReplaceAllStringFunc(pkg.License, withName), maxLicense)
		if err := p.add(pkg); err != nil {
			return err
		}
	}
	return nil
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
	var licenseID string
	fields := map[string]*string{
		"PackageVersion":          &pkg.Version,
		"PackageSourceInfo":       &pkg.SourceInfo,
		"LicenseID":               &licenseID,
		"PackageLicenseConcluded": &pkg.LicenseConcluded,
		"PackageLicenseDeclared":  &pkg.LicenseDeclared,
		"PrimaryPackagePurpose":   &pkg.PrimaryPackagePurpose,
	}
	lines, inText := bufio.NewScanner(transform.NewReader(r, runes.Map(returnToNewline))), false
	lines.Buffer(nil, maxEntryBytes)
	for lines.Scan() {
		line := lines.Text()
		tag, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		value = strings.TrimSpace(value)
		if text, ok := strings.CutSuffix(value, "</text>"); ok {
			value = strings.TrimPrefix(text, "<text>")
		}
		switch {
		case inText || strings.HasPrefix(value, "<text>"):
			inText = !strings.Contains(line, "</text>")
		case tag == "PackageName":
			if err := p.addSPDX(&pkg); err != nil {
				return err
			}
			pkg = spdxPackage{Name: value}
		case tag == "ExternalRef":
			if _, purl, ok := strings.Cut(value, " purl "); ok && len(pkg.ExternalRefs) < maxValues {
				pkg.ExternalRefs = append(pkg.ExternalRefs, spdxReference{cleanText(purl, maxLicense)})
			}
		case tag == "LicenseName":
			if err := p.addLicenseName(&spdxLicense{lenientText(licenseID), lenientText(value)}); err != nil {
				return err
			}
		case tag == "DocumentNamespace":
			p.addNamespace(value)
		case tag == "Relationship":
			p.contents.hasSubject = true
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
