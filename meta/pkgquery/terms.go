package pkgquery

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/package-url/packageurl-go"
)

// A term is one of these prefixes, followed by text in lower case.
const (
	termWord, termName, termVersion, termURL, termLicense = "w", "n", "v", "u", "l"
	// termWithoutURL precedes the normalized name of a package that has no valid URL.
	termWithoutURL = "b"
	// These terms have no text.
	termUnknownVersion, termHasAliases = "x", "a"
)

const digits = "0123456789"

// Package is a software package. Only Name is always set.
type Package struct {
	// Name includes the group of a Maven package, as in org.slf4j:slf4j-api.
	Name, Version string
	// PURL is the package URL without qualifiers and subpath.
	PURL string
	// License is an SPDX expression, in which names may replace IDs.
	License string
	// Source and SourceVersion identify the source package. Each is empty if it equals Name or Version.
	Source, SourceVersion string
	// OtherURLs has further package URLs, separated by spaces.
	OtherURLs string
}

type termList []string

func (l *termList) add(prefix string, texts ...string) {
	for _, text := range texts {
		if text != "" {
			*l = append(*l, prefix+text)
		}
	}
}

// Terms returns the distinct terms of a package. They include the spellings that advisories use.
func (p Package) Terms() []string {
	var l termList
	name, source := strings.ToLower(p.Name), strings.ToLower(p.Source)
	l.addName(name)
	l.addName(source)
	versions := []string{p.Version, p.SourceVersion}
	for _, text := range append(strings.Fields(p.OtherURLs), p.PURL) {
		u, err := parseURL(text)
		if err != nil || u.Type == "generic" {
			l.add(termWithoutURL, normalizeName(name), normalizeName(source))
		}
		if err == nil {
			l.addURL(u, source)
			if u.Name != name {
				l.addName(u.Name)
			}
			versions = append(versions, u.Version)
		}
	}
	l.addVersions(versions)
	for _, license := range licensesOf(p.License) {
		l.add(termLicense, license, strings.TrimPrefix(license, "licenseref-"), gnuLicenseID(license))
		words := strings.Fields(license)
		l.add(termLicense, words[:min(len(words), maxWords)]...)
	}
	if p.Source+p.SourceVersion+p.OtherURLs != "" {
		l = append(l, termHasAliases)
	}
	slices.Sort(l)
	return slices.Compact(l)
}

func (l *termList) addName(name string) {
	l.add(termName, name, name[strings.LastIndexAny(name, ":/")+1:])
	for _, word := range wordsOf(name) { // log4j finds liblog4j2-java
		stem := withoutDigits(word)
		l.add(termWord, word, stem, strings.TrimPrefix(word, "lib"), strings.TrimPrefix(stem, "lib"))
	}
}

// withoutDigits removes the number from the end of a word such as log4j2 or libssl3t64.
func withoutDigits(word string) string {
	return strings.TrimRight(strings.TrimSuffix(word, "t64"), digits)
}

func (l *termList) addURL(u packageurl.PackageURL, source string) {
	*l = append(*l, urlTerms(u)...)
	if source != "" {
		*l = append(*l, urlTerm(u.Type, u.Namespace, source))
	}
	if u.Type == "maven" && u.Namespace == u.Name { // Syft repeats the name if it does not know the group
		*l = append(*l, urlTerm(u.Type, "", u.Name))
	}
}

func (l *termList) addVersions(versions []string) {
	if !strings.ContainsAny(strings.Join(versions, ""), digits) { // such as UNKNOWN, NOASSERTION and (devel)
		*l = append(*l, termUnknownVersion)
	}
	var downgrades []string
	for _, version := range versions {
		if _, actual, ok := strings.Cut(version, "really"); ok { // Debian's 5.6.1+really5.4.5-1 contains 5.4.5
			downgrades = append(downgrades, strings.TrimLeft(actual, ".-+~"))
		}
	}
	for _, version := range slices.Concat(versions, downgrades) {
		version = normalizeVersion(version)
		short := withoutEpoch(version)
		l.add(termVersion, version, short)
		if i := strings.IndexAny(short, "-+~"); i > 0 { // 5.*.0 finds 1:5.6.0-2
			l.add(termVersion, short[:i])
		}
	}
}

func wordsOf(name string) []string {
	return strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '*' })
}

// normalizeName replaces each run of punctuation with a hyphen. For a Python package, this is the normalization of PEP 503.
func normalizeName(name string) string { return strings.Join(wordsOf(name), "-") }

// normalizeVersion removes the prefixes of Go's modules and standard library.
func normalizeVersion(version string) string {
	return strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(version)), "v"), "go")
}

func withoutEpoch(version string) string { return version[strings.IndexByte(version, ':')+1:] }

// parseURL parses a package URL, and removes the differences between the tools that write it.
func parseURL(text string) (packageurl.PackageURL, error) {
	text, subpath, _ := strings.Cut(strings.ToLower(text), "#")
	text, _, _ = strings.Cut(text, "?")
	u, err := packageurl.FromString(strings.Replace(text, "/@", "/%40", 1))
	for _, part := range []*string{&u.Namespace, &u.Name, &u.Version} {
		*part = strings.ToLower(strings.ReplaceAll(*part, "\x00", " ")) // also replaces invalid UTF-8
	}
	switch u.Type {
	case "pypi":
		u.Name = normalizeName(u.Name)
	case "rpm": // tools disagree on the vendor, as in rhel and redhat
		u.Namespace = ""
	case "alpine":
		u.Type, u.Namespace = "apk", "alpine"
	case "golang":
		u.Subpath = strings.Trim(subpath, "/")
	}
	return u, err
}

func urlTerm(kind, namespace, name string) string {
	return termURL + kind + "/" + fullName(namespace, name)
}

func fullName(namespace, name string) string { return strings.Trim(namespace+"/"+name, "/") }

// urlTerms returns two terms for a Go URL with a subpath, which is either the end of the module's path or a package in the module.
func urlTerms(u packageurl.PackageURL) []string {
	return slices.Compact([]string{urlTerm(u.Type, u.Namespace, u.Name), urlTerm(u.Type, u.Namespace, fullName(u.Name, u.Subpath))})
}

var parentheses = strings.NewReplacer("(", " and ", ")", " and ")

// licensesOf returns the operands of an SPDX expression. It accepts any text, because many documents use names instead of IDs.
func licensesOf(expression string) (licenses []string) {
	var words []string
	for word := range strings.FieldsSeq(parentheses.Replace(strings.ToLower(expression)) + " and") {
		if word != "and" && word != "or" && word != "with" {
			words = append(words, word)
		} else if len(words) > 0 {
			licenses, words = append(licenses, strings.Join(words, " ")), nil
		}
	}
	return licenses
}

var gnuLicense = regexp.MustCompile(`\b(?:([al])(?:ffero.|esser.|ibrary.)?)?(?:gpl|general.public)(?:\D{0,20}(\d)(\.\d)?)?`)

// gnuLicenseID returns the start of the SPDX ID for a name such as "gnu affero gpl v3", or "" for other licenses.
func gnuLicenseID(name string) string {
	match := gnuLicense.FindStringSubmatch(name)
	switch {
	case match == nil:
		return ""
	case match[2] == "":
		return match[1] + "gpl"
	}
	return match[1] + "gpl-" + match[2] + cmp.Or(match[3], ".0")
}
