package sbom

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/package-url/packageurl-go"
)

// item is an SPDX package or a CycloneDX component.
type item struct {
	name, version, source, sourceVersion string
	// kind is SPDX's purpose or CycloneDX's type.
	kind           string
	urls, licenses []string
	// isSubject is true for the software that the document describes.
	isSubject bool
	byTrivy   bool
}

func (p *parser) addItem(it item) error {
	it.kind = strings.ToLower(it.kind)
	p.contents.byTrivy = p.contents.byTrivy || it.byTrivy || it.source != ""
	for _, purl := range it.urls {
		if it.source == "" {
			it.source, it.sourceVersion = upstreamOf(purl)
		}
	}
	pkg := it.asPackage()
	if pkg.Name == "" {
		return nil
	}
	p.contents.count(it, pkg.PURL)
	// Without a package URL, the subject is just the scanned directory or file.
	isFile := pkg.PURL == "" && (it.kind == "file" || it.isSubject)
	if isFile || it.kind == "container" {
		return nil
	}
	return p.add(pkg)
}

func (it item) asPackage() Package {
	var urls []string
	for _, purl := range it.urls {
		purl, subpath, _ := strings.Cut(strings.TrimSpace(purl), "#")
		purl, _, _ = strings.Cut(purl, "?")
		urls = append(urls, purl)
		if subpath != "" && strings.HasPrefix(purl, "pkg:golang/") {
			urls = append(urls, purl+"#"+subpath)
		}
	}
	pkg := Package{Version: cleanText(it.version, MaxText), License: cleanText(joinLicenses(it.licenses), maxLicense)}
	if len(urls) > 0 {
		pkg.PURL = cleanText(urls[0], MaxText)
		pkg.OtherURLs = cleanText(strings.Join(slices.Compact(urls)[1:], " "), 4*MaxText)
	}
	if strings.HasPrefix(pkg.PURL, "pkg:maven/") && !strings.Contains(it.name, ":") {
		if u, err := packageurl.FromString(pkg.PURL); err == nil && u.Namespace != "" {
			it.name = u.Namespace + ":" + u.Name
		}
	}
	pkg.Name = cmp.Or(cleanText(it.name, MaxText), pkg.PURL)
	if it.source != it.name {
		pkg.Source = cleanText(it.source, MaxText)
	}
	if it.sourceVersion != it.version && !strings.HasSuffix(it.version, ":"+it.sourceVersion) {
		pkg.SourceVersion = cleanText(it.sourceVersion, MaxText)
	}
	return pkg
}

var sourceRPM = regexp.MustCompile(`^(.+)-([^-]+-[^-]+)\.(?:no)?src\.rpm$`)

// upstreamOf returns the source package that Syft writes into a package URL: NAME, NAME@VERSION or the file of a source RPM.
func upstreamOf(purl string) (name, version string) {
	_, qualifiers, _ := strings.Cut(purl, "?")
	if !strings.Contains(qualifiers, "upstream=") {
		return "", ""
	}
	values, _ := url.ParseQuery(strings.ReplaceAll(qualifiers, "+", "%2B")) // returns the valid qualifiers in any case
	if match := sourceRPM.FindStringSubmatch(values.Get("upstream")); match != nil {
		return match[1], match[2]
	}
	name, version, _ = strings.Cut(values.Get("upstream"), "@")
	return name, version
}
