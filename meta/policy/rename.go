package policy

import (
	"cmp"
	"fmt"
	"strings"
)

// Rename maps the repositories of one pattern to those of another, one to one: team/** to backup/team/**.
type Rename struct{ from, to string }

// NewRename refuses patterns that differ in more than the components before their first wildcard.
func NewRename(from, to string) (Rename, error) {
	if err := cmp.Or(CheckPattern(from), CheckPattern(to)); err != nil {
		return Rename{}, err
	}
	if from[len(head(from)):] != to[len(head(to)):] {
		return Rename{}, fmt.Errorf("patterns %q and %q: expected two names, or two patterns that are equal from the component with "+
			"the first * on, as team/** and backup/team/** are", from, to)
	}
	return Rename{from, to}, nil
}

// Reverse maps the other way.
func (r Rename) Reverse() Rename { return Rename{r.to, r.from} }

// Apply answers the other name of a repository; false if the first pattern does not match it.
func (r Rename) Apply(repository string) (string, bool) {
	if !covers(r.from, repository) {
		return "", false
	}
	return head(r.to) + strings.TrimPrefix(repository, head(r.from)), true
}

// head is a pattern up to the component with its first wildcard; all of a name.
func head(pattern string) string {
	literal, _, wild := strings.Cut(pattern, "*")
	if wild {
		return literal[:strings.LastIndex(literal, "/")+1]
	}
	return pattern
}
