package units

import "strings"

// Truncate returns the valid UTF-8 in the first limit bytes of s.
func Truncate(s string, limit int) string {
	return strings.ToValidUTF8(s[:min(len(s), limit)], "")
}

// Shorten returns s if it has at most limit bytes. Otherwise it truncates s and appends "…".
func Shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return Truncate(s, limit) + "…"
}

// Excerpt returns s if it has at most limit bytes, and otherwise its first limit bytes followed by "...". It keeps invalid UTF-8,
// so it suits error messages that quote invalid input.
func Excerpt(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return s[:limit] + "..."
}
