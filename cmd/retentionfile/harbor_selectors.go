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

// Bounds of one of Harbor's patterns: its bytes, and the patterns that it comes to.
const (
	patternBound = 4096
	choiceBound  = 100
)

var (
	// choice is innermost braces, or a class of characters that is not negated.
	choice = regexp.MustCompile(`\{[^{}]*\}|\[[\w.-]+\]`)
	stars  = regexp.MustCompile(`\*+`)
)

// expand writes out the braces and classes of a pattern.
func expand(pattern string) (done []string, err error) {
	for todo := []string{pattern}; len(todo) > 0; todo = todo[1:] {
		one := todo[0]
		if len(one) > patternBound || len(done)+len(todo) > choiceBound {
			return nil, fmt.Errorf("it is too long, or has more than %d alternatives", choiceBound)
		}
		at := choice.FindStringIndex(one)
		if at == nil {
			done = append(done, one)
			continue
		}
		words, err := alternatives(one[at[0]:at[1]])
		if err != nil {
			return nil, err
		}
		for _, word := range words {
			todo = append(todo, one[:at[0]]+word+one[at[1]:])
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

// selector answers the patterns of one, each converted, and whether its decoration is the one that excludes.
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

// repositoryPattern puts the project in front. Two stars cross slashes only as a whole component.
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

// tags takes one selector only: of several, each may be met by another tag of an image.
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

// repositories are those that pass all selectors.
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

// namesProject says whether a rule of a policy for the whole system is about the project.
func (r *reader) namesProject(scope yamlfile.Section) bool {
	return !slices.ContainsFunc(r.Items(scope, "project"), func(n *yaml.Node) bool {
		list, excludes := r.selector(n, "nsMatches", "nsExcludes", tagPattern)
		return policy.MatchesTag(list, r.Project) == excludes
	})
}
