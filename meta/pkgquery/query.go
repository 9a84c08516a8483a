// Package pkgquery is the query language of the package search and of the vulnerability search. A package has terms, and a
// query has patterns for terms, so an index of terms gives the same results as Query.Matches.
//
// # Guarantees
//
//   - Missing information never rules a package out. An unknown version matches every version, and a package without a
//     package URL matches a URL by its name.
//   - Ranges and lists are rejected, because their empty result would be read as "not affected".
//
// # Non-guarantees
//
//   - Terms change between releases, so the replicated state must not depend on them.
package pkgquery

import (
	"regexp"
	"slices"
	"strings"
)

// Query selects the packages that match all of its clauses.
type Query struct {
	Clauses []Clause
	// AnyGroup is like Clauses, but ignores the Maven group or the distribution. If the query names neither, it selects
	// similar names, such as expat for libexpat1, or is nil.
	AnyGroup []Clause
	// HasVersion is true if the query names a version.
	HasVersion bool
	// Ambiguous is true if the words of the name may be several names, or include a version, or if the version may be a range.
	Ambiguous bool
}

// Matches reports whether the query selects a package.
func (q Query) Matches(p Package) bool {
	terms := p.Terms()
	for _, clause := range q.Clauses {
		if !slices.ContainsFunc(clause, func(p Pattern) bool { return slices.ContainsFunc(terms, p.Matches) }) {
			return false
		}
	}
	return true
}

// Clause matches a package if any of its patterns matches one of the package's terms.
type Clause []Pattern

func anyOf(patterns ...string) (c Clause) {
	for _, p := range patterns {
		c = append(c, strings.Split(p, "*"))
	}
	return c
}

// UnknownVersion returns the clause for the packages whose version is unknown.
func UnknownVersion() Clause { return anyOf(termUnknownVersion) }

// HasAliases returns the clause for the packages that have a source package or further URLs.
func HasAliases() Clause { return anyOf(termHasAliases) }

// Pattern matches terms. It is the text between the stars.
type Pattern []string

// suffixes matches the text that may follow a searched version or license: 5.2 finds 5.2.19.RELEASE but not 5.21, and GPL finds
// GPL-2.0-only and GPLv2.
var suffixes = map[string]*regexp.Regexp{
	termVersion: regexp.MustCompile(`^\D`),
	termLicense: regexp.MustCompile(`^(\PL|v\d)`),
}

func (p Pattern) suffix() *regexp.Regexp { return suffixes[p[0][:1]] }

// Prefix returns the start of all matching terms, and whether it is the only matching term.
func (p Pattern) Prefix() (prefix string, complete bool) {
	return p[0], len(p) == 1 && p.suffix() == nil
}

// Matches reports whether the pattern matches a term.
func (p Pattern) Matches(term string) bool {
	rest, ok := strings.CutPrefix(term, p[0])
	if !ok {
		return false
	}
	if len(p) == 1 {
		return rest == "" || (p.suffix() != nil && p.suffix().MatchString(rest))
	}
	rest, ok = strings.CutSuffix(rest, p[len(p)-1])
	for i := 1; ok && i < len(p)-1; i++ {
		_, rest, ok = strings.Cut(rest, p[i])
	}
	return ok
}
