// Package doublestar converts the glob patterns of Harbor to patterns of Pontoon that match exactly the same names. As in Harbor, an
// empty pattern matches everything.
package doublestar

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Tags converts a pattern for tags.
func Tags(pattern string) ([]string, error) {
	list, err := expand(cmp.Or(pattern, "**"))
	for i := range list {
		list[i] = stars.ReplaceAllString(list[i], "*")
		if err := policy.CheckTagPattern(list[i]); err != nil {
			return nil, err
		}
	}
	return list, err
}

// Repositories converts a pattern for repositories, and adds a prefix. ** matches across slashes only as a whole path component.
func Repositories(prefix, pattern string) ([]string, error) {
	list, err := expand(cmp.Or(pattern, "**"))
	for i := range list {
		parts := strings.Split(list[i], "/")
		for j, part := range parts {
			if part != "**" {
				parts[j] = stars.ReplaceAllString(part, "*")
			}
		}
		list[i] = prefix + strings.Join(parts, "/")
		if err := policy.CheckPattern(list[i]); err != nil {
			return nil, err
		}
	}
	return list, err
}

// Limits for one Harbor pattern: its length in bytes, and the number of patterns to which it expands.
const (
	maxPatternLength = 4096
	maxAlternatives  = 100
)

var (
	// choice matches an innermost brace group, or a character class that is not negated.
	choice = regexp.MustCompile(`\{[^{}]*\}|\[[\w.-]+\]`)
	stars  = regexp.MustCompile(`\*+`)
)

// expand returns all patterns that result from expanding braces and character classes.
func expand(pattern string) (done []string, err error) {
	for todo := []string{pattern}; len(todo) > 0; todo = todo[1:] {
		current := todo[0]
		if len(current) > maxPatternLength || len(done)+len(todo) > maxAlternatives {
			return nil, fmt.Errorf("it is too long, or has more than %d alternatives", maxAlternatives)
		}
		at := choice.FindStringIndex(current)
		if at == nil {
			done = append(done, current)
			continue
		}
		words, err := alternatives(current[at[0]:at[1]])
		if err != nil {
			return nil, err
		}
		for _, word := range words {
			todo = append(todo, current[:at[0]]+word+current[at[1]:])
		}
	}
	slices.Sort(done)
	return slices.Compact(done), nil
}

func alternatives(group string) ([]string, error) {
	if group[0] == '{' {
		return strings.Split(group[1:len(group)-1], ","), nil
	}
	class, err := regexp.Compile(group)
	if err != nil {
		return nil, err
	}
	return class.FindAllString("-._0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ", -1), nil
}
