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

// The value of a secret key is never printed. This file is about secrets that a slip has put elsewhere: a missing space, a line
// that is indented too far, a secret in place of its file's name. Messages name the line, so they can do without its text.

// wordBound is the longest text that is repeated in place of a section. More may be its settings, which YAML could not read.
const wordBound = 12

// secretBound is the length of the shortest cluster secret.
const secretBound = 16

var (
	// folded is a secret setting that has become the end of the value before it.
	folded = regexp.MustCompile(`(?i)\s[\w.]*(accesskey|secretkey|sessiontoken|secret)[:=]\S`)
	// unbroken is a run of what generated keys consist of.
	unbroken = regexp.MustCompile(`[\w+/-]{20,}`)
	// extension ends the name of a file, and no generated key.
	extension = regexp.MustCompile(`\.[a-z]{2,8}$`)
)

const unrepeated = "text that is not shown because it may contain a secret"

// ErrMisplaced is said in place of a path of which Misplaced is true.
var ErrMisplaced = errors.New("the file does not exist: expected the path of a file, not its content")

// generated says whether a part of a text looks like a random key: it is long, and has both cases, or letters and digits.
func generated(s string) bool {
	for _, run := range unbroken.FindAllString(s, -1) {
		upper, lower := strings.ContainsFunc(run, unicode.IsUpper), strings.ContainsFunc(run, unicode.IsLower)
		if upper && lower || (upper || lower) && strings.ContainsFunc(run, unicode.IsDigit) && !strings.ContainsAny(run, "-/") {
			return true
		}
	}
	return false
}

// notASection names what stands where a section should.
func notASection(n *yaml.Node) string {
	if n.Kind == yaml.ScalarNode && len(n.Value) > wordBound {
		return unrepeated + " (is a space missing after a colon, or a bracket?)"
	}
	return kindOf(n)
}

// keyName answers the name of an unknown key without a value that has run into it, as in {secretkey:VALUE}.
func (k *keyring) keyName(section, name string) string {
	switch i := strings.IndexAny(name, ":= \t\u00a0"); {
	case i >= 0:
		return k.keyName(section, name[:i]) + " " + redacted
	case generated(name) && !strings.HasPrefix(name, "x-") && k.nearest(strings.ToLower(join(section, name))) == "":
		return redacted
	}
	return name
}

// withoutLogin answers a URL or host:port without its user and password.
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

// noLogin checks a URL that clients are told.
func noLogin(s string) string {
	if _, had := withoutLogin(s); had {
		return "a URL without user and password"
	}
	return ""
}

// Misplaced says whether the name of a file of secrets may be a secret itself: no such file is there, and it does not look like a path.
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
	return !strings.Contains(path, "/") || generated(path)
}

// settleMisplaced takes secrets out of values that logs and messages name, before anything else reads these.
func (k *keyring) settleMisplaced() {
	for _, key := range k.keys {
		t, ok := key.into.(text)
		switch {
		case !ok:
		case key.file != "" && len(*t.at) >= secretBound && Misplaced(*t.at):
			*t.at = redacted // Examine refuses it where the file is needed
		case lastOf(key.path) == "regionendpoint":
			if bare, had := withoutLogin(*t.at); had {
				*t.at = bare
				k.notice(k.source[key.path], key.path, "its user and password are ignored: requests are signed with accesskey and secretkey")
			}
		}
	}
}

// printable answers the value of a key that is no secret, without what the log would not show either.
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
		for name, values := range v { // a copy
			if v[name], _ = printable(values).([]string); redact.Name(name) {
				v[name] = []string{redacted}
			}
		}
	}
	return v
}
