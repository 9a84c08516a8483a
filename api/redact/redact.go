// Package redact removes secrets from text that Pontoon does not control, such as client requests, operator input and the
// errors of libraries.
//
// # Guarantees
//
//   - Secrets with a recognizable format are found: robot secrets, personal tokens, registry tokens, bcrypt hashes, PEM
//     private keys, credentials in URLs and Authorization headers, and S3 signatures and session tokens.
//
// # Non-guarantees
//
//   - A bare password, cluster secret or S3 key is not found, because it looks like any other text. Code that holds such
//     a secret must not print it.
//   - A truncated secret may no longer be recognizable. Redact a text before shortening it.
package redact

import (
	"regexp"
	"strings"
)

// Mark is the text that replaces a secret.
const Mark = "[redacted]"

// secretPatterns lists the formats of secrets. Every access log field is checked, so a pattern runs only if the text
// contains its hint. The first and second capture groups are kept before and after Mark.
var secretPatterns = []struct {
	hint    string
	pattern *regexp.Regexp
}{
	{"PRIVATE KEY-", regexp.MustCompile(`(?s)-+BEGIN [A-Z ]*PRIVATE KEY-.*?(?:-END [A-Z ]*PRIVATE KEY-+|$)`)},
	{"pontoon", regexp.MustCompile(`(pontoon(?:robot|token|join))[A-Z2-7]{8,}`)},
	{"eyJ", regexp.MustCompile(`eyJ[\w-]{8,}\.eyJ[\w.-]*`)},
	{"$2", regexp.MustCompile(`\$+2[a-z]?\$+\d\d\$+[./A-Za-z0-9]{8,}`)},
	// A password in a URL may be an S3 key with unescaped slashes. Digits followed by a slash are a port, not a password.
	{"@", regexp.MustCompile(`(://)(?:[^\s/:"\[]*:(?:/|\d*[^\d\s/"])[^\s"]*|[^\s/"]+)(@)`)},
	{"uthorization", regexp.MustCompile(`(uthorization\W{1,4}(?:\[\]string\W{1,4})?(?i:basic|bearer) +)[\w.+/=~-]+`)},
	{"Signature=", regexp.MustCompile(`(Signature=)[0-9a-f]{16,}`)},
	{"X-Amz-", regexp.MustCompile(`(X-Amz-(?:Security-Token|Credential)(?:=|:[ \[]?))[\w%.+/=~-]+`)},
}

// Text returns s with each recognizable secret replaced by Mark.
func Text(s string) string {
	if !mayContainHint(s) {
		return s
	}
	for _, secret := range secretPatterns {
		if strings.Contains(s, secret.hint) {
			s = secret.pattern.ReplaceAllString(s, "${1}"+Mark+"${2}")
		}
	}
	return s
}

// mayContainHint is a fast filter. It looks for '@' and for two characters from each of the other hints in
// secretPatterns.
func mayContainHint(s string) bool {
	for i := range len(s) {
		if s[i] == '@' {
			return true
		}
		if i == 0 {
			continue
		}
		switch s[i-1 : i+1] {
		case "Y-", "oo", "yJ", "$2", "iz", "e=", "z-":
			return true
		}
	}
	return false
}

// Finds reports whether Text would change s.
func Finds(s string) bool { return Text(s) != s }
