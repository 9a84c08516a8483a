package policy

import (
	"cmp"
	"fmt"
	"strings"
)

// Rename is a one-to-one mapping from the repositories of one pattern to those of another, such as team/** to
// backup/team/**.
type Rename struct{ from, to string }

// NewRename returns the mapping between two patterns, which may differ only in the components before their first
// wildcard.
func NewRename(from, to string) (Rename, error) {
	if err := cmp.Or(CheckPattern(from), CheckPattern(to)); err != nil {
		return Rename{}, err
	}
	if from[len(literalPrefix(from)):] != to[len(literalPrefix(to)):] {
		return Rename{}, fmt.Errorf("patterns %q and %q: expected two names, or two patterns that are equal from the component with "+
			"the first * on, as team/** and backup/team/** are", from, to)
	}
	return Rename{from, to}, nil
}

// Reverse returns the inverse mapping.
func (r Rename) Reverse() Rename { return Rename{r.to, r.from} }

// Apply returns the mapped name of a repository, or false if the source pattern does not match it.
func (r Rename) Apply(repository string) (string, bool) {
	if !covers(r.from, repository) {
		return "", false
	}
	return literalPrefix(r.to) + strings.TrimPrefix(repository, literalPrefix(r.from)), true
}

// literalPrefix returns the components of pattern before the first one with a wildcard, or all of it if it has no
// wildcard.
func literalPrefix(pattern string) string {
	literal, _, wild := strings.Cut(pattern, "*")
	if wild {
		return literal[:strings.LastIndex(literal, "/")+1]
	}
	return pattern
}
