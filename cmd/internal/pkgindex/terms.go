package pkgindex

import (
	"slices"
	"strings"
	"unicode"

	"github.com/package-url/packageurl-go"

	"github.com/pontoon-registry/pontoon/cmd/internal/sbom"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A term is one of these prefixes, followed by text in lower case. A package matches a search if each of the search's
// patterns matches one of its terms.
const termWord, termName, termVersion, termURL, termLicense = "w", "n", "v", "u", "l"

// maxPatterns limits the words and licenses of a search.
const maxPatterns = 32

// termsOf returns the distinct terms of a package. They include the spellings that users are likely to try.
func termsOf(p sbom.Package) (terms []string) {
	add := func(prefix string, texts ...string) {
		for _, text := range texts {
			if text != "" {
				terms = append(terms, prefix+text)
			}
		}
	}
	name := strings.ToLower(p.Name)
	add(termName, name, name[strings.LastIndexAny(name, ":/")+1:])
	for _, word := range wordsOf(name) { // log4j finds liblog4j2-java
		stem := strings.TrimRight(strings.TrimSuffix(word, "t64"), "0123456789")
		add(termWord, word, stem, strings.TrimPrefix(word, "lib"), strings.TrimPrefix(stem, "lib"))
	}
	url, urlVersion, _ := parseURL(p.PURL) // a package with an invalid URL is found by its name
	add(termURL, url)
	version := normalizeVersion(p.Version)
	withoutEpoch := version[strings.IndexByte(version, ':')+1:]
	add(termVersion, version, withoutEpoch, urlVersion)
	if i := strings.IndexAny(withoutEpoch, "-+~"); i > 0 { // 5.6.0 finds 1:5.6.0-0.2
		add(termVersion, withoutEpoch[:i])
	}
	for _, license := range licensesOf(p.License) {
		base := strings.TrimPrefix(license, "licenseref-")
		add(termLicense, license, base)
		add(termLicense, strings.TrimSuffix(base, "-only"), strings.TrimSuffix(base, "-or-later"), strings.TrimSuffix(base, "+"))
	}
	slices.Sort(terms)
	return slices.Compact(terms)
}

func wordsOf(name string) []string {
	return strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '*' })
}

// normalizeVersion removes the prefixes of Go's modules and standard library.
func normalizeVersion(version string) string {
	return strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(version)), "v"), "go")
}

func parseURL(purl string) (name, version string, err error) {
	u, err := packageurl.FromString(purl)
	if err != nil {
		return "", "", err
	}
	name = strings.ToLower(meta.Line(u.Type+"/"+u.Namespace+"/"+u.Name, sbom.MaxText))
	return name, normalizeVersion(meta.Line(u.Version, sbom.MaxText)), nil
}

// licensesOf returns the operands of an SPDX expression. It accepts any text, because many documents use names instead of IDs.
func licensesOf(expression string) (licenses []string) {
	var words []string
	isSeparator := func(r rune) bool { return r == '(' || r == ')' || unicode.IsSpace(r) }
	for word := range strings.FieldsFuncSeq(strings.ToLower(expression)+" and", isSeparator) {
		if word != "and" && word != "or" && word != "with" {
			words = append(words, word)
		} else if len(words) > 0 {
			licenses, words = append(licenses, strings.Join(words, " ")), nil
		}
	}
	return licenses
}

// pattern matches terms. It is the text between the stars.
type pattern []string

func (p pattern) keyPrefix() []byte {
	if len(p) == 1 {
		return []byte(string(rowTerm) + p[0] + "\x00")
	}
	return []byte(string(rowTerm) + p[0])
}

// matches reports whether the pattern matches a term whose key has keyPrefix.
func (p pattern) matches(term string) bool {
	if len(p) == 1 {
		return true
	}
	rest, ok := strings.CutSuffix(term[len(p[0]):], p[len(p)-1])
	for i := 1; ok && i < len(p)-1; i++ {
		_, rest, ok = strings.Cut(rest, p[i])
	}
	return ok
}

func invalid(name, format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_SCANNER, "%w", field.Errorf(name, format, args...))
}

func checkText(name, text string) error {
	if len(text) > sbom.MaxText || meta.Line(text, sbom.MaxText) != strings.TrimSpace(text) {
		return invalid(name, "got %.80q, expected at most %d bytes of printable text", text, sbom.MaxText)
	}
	return nil
}

// patternsOf validates a search. It returns no patterns for a request for unlisted images.
func patternsOf(req *adminv1.SearchPackagesRequest) (patterns []pattern, _ error) {
	for _, f := range [][2]string{
		{"name", req.GetName()}, {"purl", req.GetPurl()}, {"license", req.GetLicense()}, {"version", req.GetVersion()},
	} {
		name, text := f[0], strings.TrimSpace(f[1])
		if err := checkText(name, text); err != nil {
			return nil, err
		}
		if name == "version" && len(patterns) == 0 && !req.GetUnlisted() {
			return nil, invalid("name", "expected the name of a package, a package URL or a license")
		}
		if text == "" {
			continue
		}
		if req.GetUnlisted() {
			return nil, invalid("unlisted", "cannot be combined with a name, a version, a package URL or a license")
		}
		terms, example := searchTerms(name, text, req.GetExact())
		if len(terms) == 0 {
			return nil, invalid(name, "got %.80q, expected a value such as %s", text, example)
		}
		if len(terms) > maxPatterns {
			return nil, invalid(name, "got %d words, expected at most %d", len(terms), maxPatterns)
		}
		for _, term := range terms {
			patterns = append(patterns, strings.Split(term, "*"))
		}
	}
	return patterns, nil
}

// searchTerms returns the terms for one field of a search. If the text is invalid, it returns only an example.
func searchTerms(name, text string, exact bool) (terms []string, example string) {
	prefixed := func(prefix string, texts ...string) (out []string) {
		for _, text := range texts {
			if text != "" {
				out = append(out, prefix+text)
			}
		}
		return out
	}
	lower := strings.ToLower(text)
	switch {
	case name == "version":
		return prefixed(termVersion, normalizeVersion(text)), "2.14.1 or 2.*"
	case name == "license":
		return prefixed(termLicense, licensesOf(text)...), "MIT or GPL-*"
	case name == "purl" || strings.HasPrefix(lower, "pkg:"):
		url, version, _ := parseURL(strings.Replace(text, "/@", "/%40", 1)) // both are empty after an error
		return append(prefixed(termURL, url), prefixed(termVersion, version)...), "pkg:npm/axios@1.6.0"
	case exact:
		return prefixed(termName, lower), ""
	}
	return prefixed(termWord, wordsOf(lower)...), "log4j"
}
