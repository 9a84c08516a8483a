package retentionfile

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/doublestar"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// selector returns the converted patterns of a Harbor selector, and reports whether the selector excludes them.
func (r *reader) selector(n *yaml.Node, matches, excludes string, convert func(string) ([]string, error)) ([]string, bool) {
	s := r.object("selector", n, "kind", "decoration", "pattern", "extras")
	r.oneOf(n, s, "kind", "doublestar")
	pattern := r.Word(s, "pattern")
	list, err := convert(pattern)
	if err != nil {
		r.Fail(cmp.Or(s["pattern"], n).Line, "pattern", "%.80q cannot be converted: %v", pattern, err)
	}
	return list, r.oneOf(n, s, "decoration", matches, excludes) == excludes
}

func (r *reader) repositoryPattern(pattern string) ([]string, error) {
	return doublestar.Repositories(r.Project+"/", pattern)
}

// tags converts a rule's tag selector. It rejects multiple selectors, because in Harbor each can match a different tag of
// an image.
func (r *reader) tags(n *yaml.Node, rule yamlfile.Section) (tags, except []string) {
	all := r.Items(rule, "tag_selectors")
	if len(all) != 1 {
		r.Fail(n.Line, "tag_selectors", "got %d, but only exactly one can be converted", len(all))
		return nil, nil
	}
	list, excludes := r.selector(all[0], "matches", "excludes", doublestar.Tags)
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
		list, excludes := r.selector(n, "nsMatches", "nsExcludes", doublestar.Tags)
		return policy.MatchesTag(list, r.Project) == excludes
	})
}
