// Package unicode15 transforms text as Unicode 15 does. Go's tables change between releases, so text that is stored or hashed
// must not depend on them. The first releases of Pontoon used Unicode 15.
package unicode15

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

var assigned = rangetable.Assigned("15.0.0")

func isNewer(r rune) bool { return !unicode.Is(assigned, r) }

// Escape completes a text that was formatted with %q, by also escaping the characters that Unicode 15 lacks.
func Escape(quoted string) string {
	var out strings.Builder
	for _, r := range quoted {
		if isNewer(r) {
			out.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// NFC returns the composed form of a text. Characters that Unicode 15 lacks stay as they are, and nothing combines across them.
func NFC(text string) string {
	var out strings.Builder
	for {
		i := strings.IndexFunc(text, isNewer)
		if i < 0 {
			return out.String() + norm.NFC.String(text)
		}
		_, size := utf8.DecodeRuneInString(text[i:])
		out.WriteString(norm.NFC.String(text[:i]))
		out.WriteString(text[i : i+size])
		text = text[i+size:]
	}
}

// ToLower is like strings.ToLower, without the case pairs that Unicode 15 lacks.
func ToLower(text string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); !isNewer(r) && !isNewer(lower) {
			return lower
		}
		return r
	}, text)
}
