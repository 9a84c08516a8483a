package pkgindex

import (
	"errors"
	"regexp"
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
	if i := strings.IndexAny(withoutEpoch, "-+~"); i > 0 { // 5.*.0 finds 1:5.6.0-2
		add(termVersion, withoutEpoch[:i])
	}
	for _, license := range licensesOf(p.License) {
		add(termLicense, license, strings.TrimPrefix(license, "licenseref-"))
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

// suffixes matches the text that may follow a searched version or license: 5.2 finds 5.2.19.RELEASE but not 5.21, and GPL finds
// GPL-2.0-only and GPLv2.
var suffixes = map[string]*regexp.Regexp{
	termVersion: regexp.MustCompile(`^\D`),
	termLicense: regexp.MustCompile(`^(\PL|v\d)`),
}

func (p pattern) suffix() *regexp.Regexp { return suffixes[p[0][:1]] }

func (p pattern) keyPrefix() []byte {
	if len(p) == 1 && p.suffix() == nil {
		return []byte(string(rowTerm) + p[0] + "\x00")
	}
	return []byte(string(rowTerm) + p[0])
}

// matches reports whether the pattern matches a term whose key has keyPrefix.
func (p pattern) matches(term string) bool {
	if len(p) == 1 {
		return term == p[0] || p.suffix().MatchString(term[len(p[0]):])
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
		terms, err := searchTerms(name, strings.ToLower(text), req.GetExact())
		if err != nil {
			return nil, invalid(name, "got %.80q, %w", text, err)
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

// searchTerms returns at least one term for a field of a search. It rejects ranges and lists, because their empty result would be
// read as "not found".
func searchTerms(name, text string, exact bool) ([]string, error) {
	switch {
	case name == "version":
		return withVersion(nil, text)
	case name == "license":
		return licenseTerms(text)
	case name == "purl" || strings.HasPrefix(text, "pkg:"):
		return urlTerms(text)
	}
	text, version := cutVersion(text, exact)
	if exact {
		return withVersion([]string{termName + text}, version)
	}
	words := wordsOf(text)
	if len(words) == 0 || strings.ContainsAny(text, ",|") {
		return nil, errors.New("expected one name, such as log4j")
	}
	return withVersion(prefixed(termWord, words), version)
}

func prefixed(prefix string, texts []string) (terms []string) {
	for _, text := range texts {
		terms = append(terms, prefix+text)
	}
	return terms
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
	versionRange = regexp.MustCompile(`^[~^!]|[<>=,|?\[ ]|\.\.`)
	// anyMinor matches the end of 2.x.
	anyMinor = regexp.MustCompile(`(\.x?)+$`)
)

// withVersion appends the term for a version, unless the version is empty.
func withVersion(terms []string, version string) ([]string, error) {
	if version == "" {
		return terms, nil
	}
	version = anyMinor.ReplaceAllString(normalizeVersion(version), "")
	if version == "" || versionRange.MatchString(version) {
		return nil, errors.New("expected one version or pattern, such as 2.14.1 or 2.*: ranges and lists are not supported")
	}
	return append(terms, termVersion+version), nil
}

func licenseTerms(text string) ([]string, error) {
	licenses := licensesOf(text)
	if len(licenses) == 0 || strings.Contains(text, " or ") {
		return nil, errors.New("expected one license, such as MIT or GPL-*: search for each alternative separately")
	}
	return prefixed(termLicense, licenses), nil
}

func urlTerms(text string) ([]string, error) {
	url, version, err := parseURL(strings.Replace(text, "/@", "/%40", 1))
	if err != nil {
		return nil, errors.New("expected a package URL such as pkg:npm/axios@1.6.0")
	}
	// Packages of these types always have a namespace, so a search without one means any.
	if kind, name, _ := strings.Cut(url, "//"); slices.Contains([]string{"apk", "deb", "maven", "rpm"}, kind) {
		url = kind + "/*/" + name
	}
	return withVersion([]string{termURL + url}, version)
}
