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

// maxName bounds names and patterns, in bytes.
const maxName = 255

var (
	// component and tagName are the grammars of the distribution specification.
	component = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*$`)
	tagName   = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}$`)
)

// CheckPattern refuses what is no pattern of repositories, or one that no name can match. A pattern is Everything, or
// begins with a literal project. After that * stands for any characters but a slash, and a last ** for one or more components.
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

// CheckTagPattern refuses a pattern that no tag can match. * stands for any characters.
func CheckTagPattern(pattern string) error {
	if len(pattern) > maxName {
		return errors.New("a tag pattern is longer than any tag")
	}
	if !tagName.MatchString(strings.ReplaceAll(pattern, "*", "x")) {
		return fmt.Errorf("pattern %q matches nothing: a tag has up to 128 letters, digits, . _ and -, and * is the only wildcard", pattern)
	}
	return nil
}

// Covers says whether one of the patterns matches a repository. name may be a pattern too: then one must match all that it does.
func Covers(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return covers(p, name) })
}

// covers reads a * of name as a character, which only a * of the pattern matches.
func covers(pattern, name string) bool {
	for pattern != Everything {
		p, patternRest, patternGoesOn := strings.Cut(pattern, "/")
		n, nameRest, nameGoesOn := strings.Cut(name, "/")
		if n == Everything || patternGoesOn != nameGoesOn || !glob(p, n) {
			return false
		}
		if !patternGoesOn {
			break
		}
		pattern, name = patternRest, nameRest
	}
	return true
}

// MatchesTag says whether one of the patterns matches a tag.
func MatchesTag(patterns []string, tag string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return glob(p, tag) })
}

// glob matches in one pass; path.Match would take quadratic time for patterns such as *aaab.
func glob(pattern, s string) bool {
	part, pattern, more := strings.Cut(pattern, "*")
	if !more {
		return part == s
	}
	s, ok := strings.CutPrefix(s, part)
	for ok {
		if part, pattern, more = strings.Cut(pattern, "*"); !more {
			return strings.HasSuffix(s, part)
		}
		_, s, ok = strings.Cut(s, part)
	}
	return false
}

// project is the first component of a name or pattern.
func project(name string) string {
	first, _, _ := strings.Cut(name, "/")
	return first
}

// projects are those of the patterns, each once.
func projects(patterns []string) []string {
	out := make([]string, len(patterns))
	for i, p := range patterns {
		out[i] = project(p)
	}
	return sortedSet(out)
}

// sortedSet sorts in place, and drops repetitions.
func sortedSet(s []string) []string {
	slices.Sort(s)
	return slices.Compact(s)
}
