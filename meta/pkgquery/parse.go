package pkgquery

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/package-url/packageurl-go"

	"github.com/pontoon-registry/pontoon/meta/field"
)

// maxText limits the bytes of a field of a search, and maxWords its words or licenses.
const maxText, maxWords = 512, 32

// Search has the fields of a search. A package must match all that are set.
type Search struct {
	// Name may include a version, or be a package URL.
	Name, Version, PURL, License string
	// Exact matches the whole name instead of its words.
	Exact bool
}

// CheckText returns an error about the field name unless text is one printable line of limited length.
func CheckText(name, text string) error {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if len(text) > maxText || !utf8.ValidString(text) || strings.ContainsFunc(strings.TrimSpace(text), isUnprintable) {
		return field.Errorf(name, "got %.80q, expected at most %d bytes of printable text", text, maxText)
	}
	return nil
}

// Parse validates a search. An error names its field.
func Parse(s Search) (Query, error) {
	if strings.TrimSpace(s.Name+s.PURL+s.License) == "" {
		return Query{}, field.Errorf("name", "expected the name of a package, a package URL or a license")
	}
	p := parser{exact: s.Exact}
	err := cmp.Or(parseField("name", s.Name, p.addName), parseField("purl", s.PURL, p.addURL),
		parseField("license", s.License, p.addLicense), parseField("version", s.Version, p.addVersion))
	return p.query(), err
}

func parseField(name, text string, add func(string) error) error {
	text = strings.TrimSpace(text)
	if err := CheckText(name, text); err != nil || text == "" {
		return err
	}
	if err := add(strings.ToLower(text)); err != nil {
		return field.Errorf(name, "got %.80q, %w", text, err)
	}
	return nil
}

type parser struct {
	Query
	exact bool
	// needsURL is true if only packages with a URL can match.
	needsURL bool
	// filters are the clauses for versions and licenses.
	filters []Clause
}

func (p *parser) query() Query {
	p.Clauses = append(p.Clauses, p.filters...)
	if p.AnyGroup != nil {
		p.AnyGroup = append(p.AnyGroup, p.filters...)
	}
	return p.Query
}

var (
	// notOneName matches lists, regular expressions, web addresses and CPEs.
	notOneName = regexp.MustCompile(`[,;|?\\^$，、]|://|^cpe:`)
	// ambiguousName matches "openssl xz", xz-5.6.0, axios@latest and log4j.jar.
	ambiguousName = regexp.MustCompile(`[ =<>\[&]|.@|[-_:/]v?\d+\.[\dx*]|:\d|:.*:|\.(jar|so|deb|rpm|whl)\b`)
)

func (p *parser) addName(text string) error {
	if strings.HasPrefix(text, "pkg:") {
		return p.addURL(text)
	}
	name, version := cutVersion(text, p.exact)
	var unknownGroup []string
	if _, artifact, ok := strings.Cut(name, ":"); ok && !strings.Contains(artifact, "*") {
		unknownGroup = p.withoutGroup("maven", artifact)
	}
	require := func(patterns ...string) { p.Clauses = append(p.Clauses, anyOf(append(patterns, unknownGroup...)...)) }
	switch words := wordsOf(name); {
	case p.exact:
		p.Ambiguous = notOneName.MatchString(name) || mentionsID(name) || ambiguousName.MatchString(name)
		require(termName+name, termWithoutURL+normalizeName(name), urlTerm("pypi", "", normalizeName(name)))
	case mentionsID(name):
		return errors.New("expected a package: use the vulnerability search for the ID of a vulnerability")
	case len(words) == 0 || notOneName.MatchString(name):
		return errors.New("expected one name, such as log4j: search for each package separately")
	case len(words) > maxWords:
		return fmt.Errorf("expected at most %d words", maxWords)
	default:
		p.Ambiguous = ambiguousName.MatchString(name)
		for _, word := range words {
			require(append(enclosingModules(name), termWord+word)...)
		}
		if p.AnyGroup == nil && !strings.Contains(name, "*") {
			p.AnyGroup = similarNames(words)
		}
	}
	return p.addVersion(version)
}

// packagingWords are the words that advisories and distributions add to the name of a product, as in Next.js and xz-utils.
var packagingWords = []string{"bin", "common", "dev", "devel", "java", "js", "lib", "libs", "tools", "utils"}

// similarNames returns the clauses for a name without its packagingWords, the prefix lib and final digits. It returns nil if the
// name has none of them.
func similarNames(words []string) (clauses []Clause) {
	var stems []string
	for _, word := range words {
		if slices.Contains(packagingWords, word) {
			continue
		}
		if stem := strings.TrimPrefix(withoutDigits(word), "lib"); len(stem) > 1 {
			word = stem
		}
		stems = append(stems, word)
		clauses = append(clauses, anyOf(termWord+word))
	}
	if slices.Equal(stems, words) {
		return nil
	}
	return clauses
}

// withoutGroup sets AnyGroup, and returns the patterns for a package whose group is unknown.
func (p *parser) withoutGroup(kind, name string) []string {
	p.AnyGroup = []Clause{anyOf(urlTerm(kind, "*", name))}
	return []string{urlTerm(kind, "", name), termWithoutURL + normalizeName(name)}
}

var (
	importPath = regexp.MustCompile(`^[\w-]+\.[\w.-]+/[\w./~-]+$`)
	// standardPath matches the packages of Go's standard library that have a slash, such as net/http.
	standardPath = regexp.MustCompile(`^(archive|compress|container|crypto|database|debug|encoding|go|hash|html|image|index|io|log|` +
		`math|mime|net|os|path|regexp|runtime|sync|text|time|unicode)/[\w/]+$`)
	majorVersion = regexp.MustCompile(`^v([2-9]|\d\d+)$`)
)

// enclosingModules returns the patterns for the Go modules that may contain a package. Advisories name packages, but SBOMs list modules.
func enclosingModules(name string) (patterns []string) {
	if standardPath.MatchString(name) {
		return []string{urlTerm("golang", "", "stdlib"), termWithoutURL + "stdlib"}
	}
	if !importPath.MatchString(name) {
		return nil
	}
	elements := strings.Split(name, "/")
	for i := 1; i < len(elements); i++ {
		if !majorVersion.MatchString(elements[i]) {
			module := strings.Join(elements[:i], "/")
			patterns = append(patterns, urlTerm("golang", "", module), termWithoutURL+normalizeName(module))
		}
	}
	return patterns
}

func (p *parser) addURL(text string) error {
	u, err := parseURL(text)
	if err != nil || strings.Count(text, "pkg:") > 1 || strings.ContainsAny(u.Name, ",;|<>=:") {
		return errors.New("expected one package URL, such as pkg:npm/axios@1.6.0")
	}
	_, isKnown := packageurl.KnownTypes[u.Type]
	p.Ambiguous = p.Ambiguous || !isKnown || strings.Contains(text, " ")
	name := fullName(u.Namespace, u.Name)
	patterns := append(urlTerms(u), termWithoutURL+normalizeName(name), termWithoutURL+normalizeName(fullName(name, u.Subpath)))
	switch {
	case u.Type == "golang":
		patterns = append(patterns, enclosingModules(name)...)
	case !slices.Contains([]string{"apk", "deb", "maven"}, u.Type):
	case u.Namespace == "": // packages of these types have a namespace, so a search without one means any
		patterns = append(patterns, urlTerm(u.Type, "*", u.Name))
		if u.Type == "maven" {
			patterns = append(patterns, termName+"*:"+u.Name)
		}
	case !strings.Contains(u.Name, "*"):
		patterns = append(patterns, p.withoutGroup(u.Type, u.Name)...)
	case u.Type != "maven":
		patterns = append(patterns, termWithoutURL+normalizeName(u.Name))
	}
	// The name in pkg:npm/* would match every package without a URL.
	p.needsURL = slices.ContainsFunc(patterns, func(pattern string) bool { return strings.TrimRight(pattern, "*-") == termWithoutURL })
	if p.needsURL {
		patterns = slices.DeleteFunc(patterns, func(pattern string) bool { return !strings.HasPrefix(pattern, termURL) })
	}
	p.Clauses = append(p.Clauses, anyOf(slices.Compact(patterns)...))
	return p.addVersion(u.Version)
}

// versionedNames match a name and a version as advisories write them. An exact name may itself have one of the loose forms.
var versionedNames = []struct {
	*regexp.Regexp
	loose bool
}{
	{regexp.MustCompile(`^(.+?) *([<>^~!]=? *v?\d.*)$`), false}, // a range
	{regexp.MustCompile(`^(.+?) *(?:@|=+) *(v?[\d*].*)$`), false},
	{regexp.MustCompile(`^(\S+):(v?\d+\..*)$`), false},
	{regexp.MustCompile(`^(.+?) +(v?\d+[.:].*)$`), true},
	{regexp.MustCompile(`^(.+)-(\d+\..*)\.jar$`), true},
}

func cutVersion(text string, exact bool) (name, version string) {
	for _, form := range versionedNames {
		if match := form.FindStringSubmatch(text); match != nil && (!exact || !form.loose) {
			return match[1], match[2]
		}
	}
	return text, ""
}

var (
	versionRange = regexp.MustCompile(`^[~^!]|[<>=,;|?\[ ≤≥–]|\.\.|\+$`)
	// ambiguousVersion matches latest, 5.6.0/5.6.1 and 2.0-2.14.1. Real versions have these forms too, such as Debian's 1.2-3.1.
	ambiguousVersion = regexp.MustCompile(`^[^\d*]+$|[/&，、]|\..*[-~]v?[1-9]\d*\.[\d*]|^0\..*-v?0\.`)
	// anyMinor matches the end of 2.x.
	anyMinor = regexp.MustCompile(`(\.x?)+$`)
)

func (p *parser) addVersion(version string) error {
	if version == "" {
		return nil
	}
	p.Ambiguous = p.Ambiguous || ambiguousVersion.MatchString(strings.ReplaceAll(version, ".x", ".*"))
	version = anyMinor.ReplaceAllString(normalizeVersion(version), "")
	if withoutEpoch(version) == "" || versionRange.MatchString(version) {
		return errors.New("expected one version or pattern, such as 2.14.1 or 2.*: ranges and lists are not supported")
	}
	p.HasVersion = true
	p.filters = append(p.filters, anyOf(termVersion+withoutEpoch(version), termUnknownVersion))
	return nil
}

// licenseList matches "MIT, GPL", but not "Apache License, Version 2.0".
var licenseList = regexp.MustCompile(` or |\||^\S+[,;]`)

// licenseVersion matches the end of "GPL, version 2".
var licenseVersion = regexp.MustCompile(`[,;] *(v|ver|version)?[. ]*\d+\b`)

func (p *parser) addLicense(text string) error {
	licenses := licensesOf(text)
	if len(licenses) == 0 || len(licenses) > maxWords || licenseList.MatchString(licenseVersion.ReplaceAllString(text, "")) {
		return errors.New("expected one license, such as MIT or GPL-*: search for each alternative separately")
	}
	for _, license := range licenses {
		p.filters = append(p.filters, anyOf(licensePatterns(license)...))
	}
	return nil
}

// licensePatterns returns the patterns for a license and, if it is the name of a GNU license, for its SPDX ID. An ID or a pattern is
// not widened, so that GPL-2.0-only does not find GPL-2.0-or-later.
func licensePatterns(license string) []string {
	id := gnuLicenseID(license)
	if id == "" || strings.HasPrefix(license, id) || strings.HasPrefix(license, "licenseref-") || strings.Contains(license, "*") {
		return []string{termLicense + license}
	}
	if !strings.Contains(license, ".0") {
		id = strings.TrimSuffix(id, ".0") // LGPLv2 includes LGPL-2.1
	}
	return []string{termLicense + license, termLicense + id}
}
