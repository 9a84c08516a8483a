package meta

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// NamePrefixes are sorted prefixes of repository names, of which none is a prefix of another. They let a scan skip the
// repositories of other projects. They are not an authorization: each repository must still be checked.
type NamePrefixes []string

// afterAllNames sorts after every repository name.
const afterAllNames = "\xff"

// Prefixes returns the prefixes of the repositories in a scope on which the caller can have a permission.
func (b Browser) Prefixes(verb policy.Verb, scope Scope) NamePrefixes {
	var patterns []string
	for _, prefix := range patternPrefixes(b.rights.Reach(verb)) {
		if begin, ok := scope.narrow(prefix); ok {
			patterns = append(patterns, strings.TrimSuffix(begin, "\x00")+"*")
		}
	}
	return patternPrefixes(patterns)
}

// From returns name if it has one of the prefixes. Otherwise it returns the next prefix, or a string after all names.
func (p NamePrefixes) From(name string) string {
	switch i, _ := slices.BinarySearch(p, name); {
	case i > 0 && strings.HasPrefix(name, p[i-1]):
		return name
	case i < len(p):
		return p[i]
	}
	return afterAllNames
}
