package meta

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCachedNames limits the package names whose result a search remembers.
const maxCachedNames = 10_000

// PackageAliases finds the packages that match a search by a name that scan reports lack, such as that of their source package.
type PackageAliases interface {
	// MayMatch returns false only if Matches is false for all images.
	MayMatch(name string) bool
	// Matches reports whether the package with this name matches in the package lists of an image.
	Matches(image ManifestName, name string) bool
}

// SearchedPackages validates ImageQuery.Text, and returns the packages that it selects. The result is nil if the text is empty,
// or can only be the ID of a vulnerability.
func SearchedPackages(text string) (*pkgquery.Query, error) {
	text = strings.TrimSpace(text)
	if len(text) > 2*maxName || (text != "" && searchWords(stripTitle(text)) == "") {
		return nil, invalid(metav1.Noun_NOUN_SCANNER,
			"search: got %.80q, expected the ID of a vulnerability or the name of a package, such as CVE-2024-3094 or openssl", text)
	}
	q, err := pkgquery.ParseVulnerability(Line(text, len(text)))
	if err != nil {
		return nil, Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_SCANNER, "%w", err)
	}
	return q, nil
}

// findingFilter selects vulnerabilities by their ID, their package and their lowest severity.
type findingFilter struct {
	severity metav1.Severity
	// words is the result of searchWords, and empty for all vulnerabilities.
	words string
	// term is a search term of every report that matches. Its zero value is the empty term.
	term uint32
	// packages and aliases may be nil. names caches the results of mayMatchName.
	packages *pkgquery.Query
	aliases  PackageAliases
	names    map[string]bool
}

func newFindingFilter(q ImageQuery) (findingFilter, error) {
	packages, err := SearchedPackages(q.Text)
	f := findingFilter{
		severity: q.Severity, words: searchWords(stripTitle(q.Text)), packages: packages, aliases: q.Aliases, names: map[string]bool{},
	}
	if packages == nil {
		f.term = termOf(f.words)
	}
	return f, err
}

// mayMatch reports whether a report with these search terms can have a selected vulnerability.
func (f findingFilter) mayMatch(row []byte) bool { return hasTerm(row, f.term, f.severity) }

func (f findingFilter) matchesID(id string) bool { return f.words == "" || searchWords(id) == f.words }

// mayMatchName reports whether a package matches in some version and image.
func (f findingFilter) mayMatchName(name string) bool {
	if f.packages == nil {
		return false
	}
	matches, cached := f.names[name]
	if !cached {
		matches = f.packages.Matches(pkgquery.Package{Name: name}) || (f.aliases != nil && f.aliases.MayMatch(name))
		if len(f.names) < maxCachedNames {
			f.names[name] = matches
		}
	}
	return matches
}

// matches reports whether the search text selects a vulnerability. key is the part of its key that follows the scanner.
func (f findingFilter) matches(image ManifestName, key []byte) bool {
	switch _, id, name := cutFindingKey(key); {
	case f.matchesID(id):
		return true
	case !f.mayMatchName(name):
		return false
	default:
		return f.packages.Matches(packageOfFinding(key)) || (f.aliases != nil && f.aliases.Matches(image, name))
	}
}

// packageOfFinding decodes the package from the part of a vulnerability's key that follows the scanner.
func packageOfFinding(key []byte) (p pkgquery.Package) {
	_, key = cutName(key[2:])
	p.Name, key = cutName(key)
	p.Version, _ = cutName(key)
	return p
}
