package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Everything is the pattern of all repositories.
const Everything = "**"

// maxName is the maximum length of names and patterns, in bytes.
const maxName = 255

var (
	// component and tagName are the grammars of the distribution specification.
	component = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*$`)
	tagName   = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}$`)
)

// CheckPattern returns an error if pattern is not a valid repository pattern or cannot match any name. A pattern is
// Everything or starts with a literal project name. After that, * matches any characters except a slash, and a final **
// matches one or more path components.
func CheckPattern(pattern string) error {
	if pattern == Everything {
		return nil
	}
	if len(pattern) > maxName {
		return fmt.Errorf("a pattern has %d bytes, expected at most %d", len(pattern), maxName)
	}
	if strings.Contains(project(pattern), "*") {
		return fmt.Errorf("pattern %q: expected ** alone, or a project without * at the beginning, as in team/**", pattern)
	}
	for part := range strings.SplitSeq(strings.TrimSuffix(pattern, "/**"), "/") {
		if strings.Contains(part, "**") {
			return fmt.Errorf("pattern %q: expected ** only at the end, after a slash", pattern)
		}
		if !component.MatchString(strings.ReplaceAll(part, "*", "x")) {
			return fmt.Errorf("pattern %q matches nothing: between its slashes a repository has lowercase letters and digits, "+
				"joined by . _ or -, and * is the only wildcard", pattern)
		}
	}
	return nil
}

// CheckTagPattern returns an error if pattern cannot match any tag. In a tag pattern, * matches any characters.
func CheckTagPattern(pattern string) error {
	if len(pattern) > maxName {
		return errors.New("a tag pattern is longer than any tag")
	}
	if !tagName.MatchString(strings.ReplaceAll(pattern, "*", "x")) {
		return fmt.Errorf("pattern %q matches nothing: a tag has up to 128 letters, digits, . _ and -, and * is the only wildcard", pattern)
	}
	return nil
}

// Covers reports whether any of the patterns matches the repository name. If name is itself a pattern, a single pattern
// must match everything that name matches.
func Covers(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return covers(p, name) })
}

// covers is Covers for one pattern. It treats a * in name as a literal character, which only a * in pattern matches.
func covers(pattern, name string) bool {
	for pattern != Everything {
		p, patternRest, patternHasMore := strings.Cut(pattern, "/")
		n, nameRest, nameHasMore := strings.Cut(name, "/")
		if n == Everything || patternHasMore != nameHasMore || !glob(p, n) {
			return false
		}
		if !patternHasMore {
			break
		}
		pattern, name = patternRest, nameRest
	}
	return true
}

// MatchesTag reports whether any of the patterns matches tag.
func MatchesTag(patterns []string, tag string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return glob(p, tag) })
}

// glob reports whether pattern matches s. It needs one pass, whereas path.Match takes quadratic time for patterns such as
// *aaab.
func glob(pattern, s string) bool {
	part, pattern, more := strings.Cut(pattern, "*")
	if !more {
		return part == s
	}
	s, ok := strings.CutPrefix(s, part)
	for ok {
		part, pattern, more = strings.Cut(pattern, "*")
		if !more {
			return strings.HasSuffix(s, part)
		}
		_, s, ok = strings.Cut(s, part)
	}
	return false
}

// project returns the first component of a name or pattern.
func project(name string) string {
	first, _, _ := strings.Cut(name, "/")
	return first
}

// projects returns the distinct projects of the patterns, sorted.
func projects(patterns []string) []string {
	out := make([]string, len(patterns))
	for i, p := range patterns {
		out[i] = project(p)
	}
	return sortedSet(out)
}

// sortedSet sorts s in place and removes duplicates.
func sortedSet(s []string) []string {
	slices.Sort(s)
	return slices.Compact(s)
}
