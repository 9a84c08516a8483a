package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxName limits a repository name, and every other name in a key, in bytes.
	maxName = 255
	// maxTag limits a tag, in bytes (distribution-spec, "Pulling manifests").
	maxTag = 128
)

// ParseRepository validates a repository name. It must have at most 255 bytes and match the grammar of the distribution
// spec:
//
//	[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(\/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*
//
// The error is KIND_INVALID with NOUN_NAME.
func ParseRepository(name string) error {
	if len(name) == 0 || len(name) > maxName {
		return invalid(metav1.Noun_NOUN_NAME, "repository name: got %d bytes, expected 1 to %d", len(name), maxName)
	}
	for component := range strings.SplitSeq(name, "/") {
		if !isComponent(component) {
			return invalid(metav1.Noun_NOUN_NAME,
				"repository name: got %q, expected components of lowercase letters and digits, joined by one of . _ __ or dashes, "+
					"between slashes",
				clip(name))
		}
	}
	return nil
}

// isComponent reports whether s is a valid path component: runs of letters and digits, joined by separators.
func isComponent(s string) bool {
	for {
		n := 0
		for n < len(s) && isLowerAlnum(s[n]) {
			n++
		}
		if n == 0 {
			return false
		}
		s = s[n:]
		if s == "" {
			return true
		}
		n = separatorLength(s)
		if n == 0 {
			return false
		}
		s = s[n:]
	}
}

// separatorLength returns the length of the separator at the start of s, or 0 if there is none.
func separatorLength(s string) int {
	switch {
	case s[0] == '.':
		return 1
	case strings.HasPrefix(s, "__"):
		return 2
	case s[0] == '_':
		return 1
	}
	return len(s) - len(strings.TrimLeft(s, "-"))
}

func isLowerAlnum(c byte) bool { return ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') }

// ParseTag validates a tag against the grammar [a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}. The error is KIND_INVALID with
// NOUN_TAG.
func ParseTag(tag string) error {
	ok := len(tag) > 0 && len(tag) <= maxTag
	for i := 0; ok && i < len(tag); i++ {
		c := tag[i]
		ok = isLowerAlnum(c) || ('A' <= c && c <= 'Z') || c == '_' || (i > 0 && (c == '.' || c == '-'))
	}
	if !ok {
		return invalid(metav1.Noun_NOUN_TAG,
			"tag: got %q, expected 1 to %d of letters, digits, . _ -, not beginning with . or -", clip(tag), maxTag)
	}
	return nil
}

// ProjectOf returns the project of a repository: its first path component, or "library" if the name has no slash.
func ProjectOf(repository string) string {
	if project, _, ok := strings.Cut(repository, "/"); ok {
		return project
	}
	return defaultProject
}

// defaultProject is the project of repositories whose names have no slash.
const defaultProject = "library"

// checkName verifies that a name can be part of a key. The API layer has already validated its syntax (NONGOAL-2).
func checkName(noun metav1.Noun, field, name string) error {
	if len(name) == 0 || len(name) > maxName || hasNUL(name) {
		return invalid(noun, "%s: got %q, expected 1 to %d bytes without NUL", field, clip(name), maxName)
	}
	return nil
}
