// Package redact takes secrets out of text that others have chosen: what a client sent, an operator typed or a library said.
//
// It promises to find the secrets that have a shape: robots' secrets, personal tokens, registry tokens, bcrypt hashes, private
// keys in PEM, credentials in URLs and Authorization headers, and the signatures and session tokens of S3.
//
// It does not find a password, a cluster secret or an S3 key that stands alone, since these look like any text. Code that
// holds one must not print it. Redact before cutting a text short, or the shape may be lost.
package redact

import (
	"regexp"
	"strings"
)

// Mark stands where a secret stood.
const Mark = "[redacted]"

// shapes are what secrets look like. A pattern runs only on text with its hint, since every field of the access log comes by.
// Its groups stay, before and after the mark.
var shapes = []struct {
	hint    string
	pattern *regexp.Regexp
}{
	{"PRIVATE KEY-", regexp.MustCompile(`(?s)-+BEGIN [A-Z ]*PRIVATE KEY-.*?(?:-END [A-Z ]*PRIVATE KEY-+|$)`)},
	{"pontoon", regexp.MustCompile(`(pontoon(?:robot|token))[A-Z2-7]{8,}`)},
	{"eyJ", regexp.MustCompile(`eyJ[\w-]{8,}\.eyJ[\w.-]*`)},
	{"$2", regexp.MustCompile(`\$+2[a-z]?\$+\d\d\$+[./A-Za-z0-9]{8,}`)},
	// S3's keys have slashes, which nobody escapes. Digits before a slash are a port.
	{"@", regexp.MustCompile(`(://)(?:[^\s/:"\[]*:(?:/|\d*[^\d\s/"])[^\s"]*|[^\s/"]+)(@)`)},
	{"uthorization", regexp.MustCompile(`(uthorization\W{1,4}(?:\[\]string\W{1,4})?(?i:basic|bearer) +)[\w.+/=~-]+`)},
	{"Signature=", regexp.MustCompile(`(Signature=)[0-9a-f]{16,}`)},
	{"X-Amz-", regexp.MustCompile(`(X-Amz-(?:Security-Token|Credential)(?:=|:[ \[]?))[\w%.+/=~-]+`)},
}

// Text answers s with Mark in place of each secret that has a shape.
func Text(s string) string {
	if !hinted(s) {
		return s
	}
	for _, shape := range shapes {
		if strings.Contains(s, shape.hint) {
			s = shape.pattern.ReplaceAllString(s, "${1}"+Mark+"${2}")
		}
	}
	return s
}

// hinted is false for most texts that have no hint, by two letters of each.
func hinted(s string) bool {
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

// Finds says whether Text would change s.
func Finds(s string) bool { return Text(s) != s }
