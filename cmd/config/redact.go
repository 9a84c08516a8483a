package config

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// The value of a secret key is never printed. This file protects secrets that a typo has moved elsewhere, such as a
// missing space, too much indentation, or a secret in place of a file name. Messages give the line number, so they need
// not quote the text.

// maxQuotedScalar is the length of the longest scalar that is quoted when it appears in place of a section. A longer one
// may contain the section's settings.
const maxQuotedScalar = 12

// minSecretLength is the minimum length of a cluster secret.
const minSecretLength = 16

var (
	// foldedSecret matches a secret setting that YAML has folded into the preceding value.
	foldedSecret = regexp.MustCompile(`(?i)\s[\w.]*(accesskey|accountkey|private_key|secretkey|sessiontoken|secret)[:=]\S`)
	// tokenRun matches a long run of the characters that generated keys use.
	tokenRun = regexp.MustCompile(`[\w+/-]{20,}`)
	// extension matches a file name extension, which generated keys do not have.
	extension = regexp.MustCompile(`\.[a-z]{2,8}$`)
)

const hiddenText = "text that is not shown because it may contain a secret"

// ErrMisplaced is reported instead of the path when Misplaced is true.
var ErrMisplaced = errors.New("the file does not exist: expected the path of a file, not its content")

// looksGenerated reports whether s contains what looks like a random key: a long run with both cases, or with letters and
// digits.
func looksGenerated(s string) bool {
	for _, run := range tokenRun.FindAllString(s, -1) {
		upper, lower := strings.ContainsFunc(run, unicode.IsUpper), strings.ContainsFunc(run, unicode.IsLower)
		mixedCase := upper && lower
		lettersAndDigits := (upper || lower) && strings.ContainsFunc(run, unicode.IsDigit) && !strings.ContainsAny(run, "-/")
		if mixedCase || lettersAndDigits {
			return true
		}
	}
	return false
}

// notASection describes a value that was found in place of a section, without revealing secrets.
func notASection(n *yaml.Node) string {
	if n.Kind == yaml.ScalarNode && len(n.Value) > maxQuotedScalar {
		return hiddenText + " (is a space missing after a colon, or a bracket?)"
	}
	return kindOf(n)
}

// keyName returns a key's name with any value that was joined to it redacted, as in {secretkey:VALUE}.
func (p *parser) keyName(section, name string) string {
	switch i := strings.IndexAny(name, ":= \t\u00a0"); {
	case i >= 0:
		return p.keyName(section, name[:i]) + " " + redacted
	case looksGenerated(name) && !strings.HasPrefix(name, "x-") && p.nearest(strings.ToLower(join(section, name))) == "":
		return redacted
	}
	return name
}

// withoutLogin removes the user and password from a URL or host:port.
func withoutLogin(address string) (_ string, had bool) {
	scheme, rest := "", address
	if i := strings.Index(address, "://"); i >= 0 {
		scheme, rest = address[:i+3], address[i+3:]
	}
	if host, ok := strings.CutPrefix(redact.Text("://"+rest), "://"+redact.Mark+"@"); ok {
		return scheme + host, true
	}
	return address, false
}

// noLogin validates a URL that clients can see: it must not contain credentials.
func noLogin(s string) string {
	if _, had := withoutLogin(s); had {
		return "a URL without user and password"
	}
	return ""
}

// Misplaced reports whether path may be a secret instead of the name of a secret's file: the file does not exist, and the
// text does not look like a path.
func Misplaced(path string) bool {
	if _, err := os.Lstat(path); err == nil || errors.Is(err, fs.ErrPermission) {
		return false
	}
	top, _, below := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch {
	case redact.Finds(path):
		return true
	case extension.MatchString(path), below && exists(path[:strings.Index(path, top)+len(top)]):
		return false
	}
	return !strings.Contains(path, "/") || looksGenerated(path)
}

// redactMisplaced removes secrets from values that appear in logs and messages. It runs before those values are used.
func (p *parser) redactMisplaced() {
	for _, key := range p.keys {
		t, ok := key.into.(text)
		switch {
		case !ok:
		case key.file != "" && len(*t.at) >= minSecretLength && Misplaced(*t.at):
			*t.at = redacted // Examine rejects it if the file is needed
		case lastOf(key.path) == "regionendpoint":
			if bare, had := withoutLogin(*t.at); had {
				*t.at = bare
				p.notice(p.source[key.path], key.path,
					"its user and password are ignored: requests are signed with accesskey and secretkey")
			}
		}
	}
}

// printable applies the log's redaction to the value of a key that is not secret.
func printable(v any) any {
	switch v := v.(type) {
	case string:
		return redact.Text(v)
	case []string:
		out := v[:0:0]
		for _, s := range v {
			out = append(out, redact.Text(s))
		}
		return out
	case map[string][]string:
		for name, values := range v { // v is a copy
			v[name], _ = printable(values).([]string)
			if redact.Name(name) {
				v[name] = []string{redacted}
			}
		}
	}
	return v
}
