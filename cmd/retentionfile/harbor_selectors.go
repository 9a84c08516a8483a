package retentionfile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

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

// selector returns the converted patterns of a Harbor selector, and reports whether the selector excludes them.
func (r *reader) selector(n *yaml.Node, matches, excludes string, convert func(string) (string, error)) ([]string, bool) {
	s := r.object("selector", n, "kind", "decoration", "pattern", "extras")
	r.oneOf(n, s, "kind", "doublestar")
	pattern := cmp.Or(r.Word(s, "pattern"), "**") // as in Harbor
	list, err := expand(pattern)
	for i := 0; i < len(list) && err == nil; i++ {
		list[i], err = convert(list[i])
	}
	if err != nil {
		r.Fail(cmp.Or(s["pattern"], n).Line, "pattern", "%.80q cannot be converted: %v", pattern, err)
	}
	return list, r.oneOf(n, s, "decoration", matches, excludes) == excludes
}

func tagPattern(pattern string) (string, error) {
	pattern = stars.ReplaceAllString(pattern, "*")
	return pattern, policy.CheckTagPattern(pattern)
}

// repositoryPattern prefixes a pattern with the project. ** matches across slashes only as a whole path component.
func (r *reader) repositoryPattern(pattern string) (string, error) {
	out := r.Project
	for part := range strings.SplitSeq(pattern, "/") {
		if part != "**" {
			part = stars.ReplaceAllString(part, "*")
		}
		out += "/" + part
	}
	return out, policy.CheckPattern(out)
}

// tags converts a rule's tag selector. It rejects multiple selectors, because in Harbor each can match a different tag of
// an image.
func (r *reader) tags(n *yaml.Node, rule yamlfile.Section) (tags, except []string) {
	all := r.Items(rule, "tag_selectors")
	if len(all) != 1 {
		r.Fail(n.Line, "tag_selectors", "got %d, but only exactly one can be converted", len(all))
		return nil, nil
	}
	list, excludes := r.selector(all[0], "matches", "excludes", tagPattern)
	if excludes {
		return []string{"*"}, list
	}
	return list, nil
}

// repositories returns the patterns for the repositories that match all selectors.
func (r *reader) repositories(scope yamlfile.Section) (names, except []string) {
	all := r.Project + "/**"
	names = []string{all}
	for _, n := range r.Items(scope, "repository") {
		switch list, excludes := r.selector(n, "repoMatches", "repoExcludes", r.repositoryPattern); {
		case excludes:
			except = append(except, list...)
		case slices.Contains(names, all):
			names = list
		case !slices.Contains(list, all):
			r.Fail(n.Line, "repoMatches", "two patterns that must both match cannot be converted")
		}
	}
	return names, except
}

// namesProject reports whether a rule of a system-wide policy applies to the project.
func (r *reader) namesProject(scope yamlfile.Section) bool {
	return !slices.ContainsFunc(r.Items(scope, "project"), func(n *yaml.Node) bool {
		list, excludes := r.selector(n, "nsMatches", "nsExcludes", tagPattern)
		return policy.MatchesTag(list, r.Project) == excludes
	})
}
