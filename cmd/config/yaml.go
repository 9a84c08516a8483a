package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// maxAliasDepth is the number of aliases in a chain that Resolve follows.
const maxAliasDepth = 16

// readFile parses a YAML file in distribution's format.
func (p *parser) readFile(path string, body []byte) {
	fail := func(line int, key, format string, args ...any) {
		p.problems = append(p.problems, ProblemAt(path, line, key, fmt.Sprintf(format, args...)))
	}
	root, problem := Document(path, body, `at least "version: 0.1"`)
	if problem != nil {
		p.problems = append(p.problems, *problem)
		return
	}
	if root.Kind != yaml.MappingNode {
		fail(root.Line, "", "got %s, expected sections such as http and storage", kindOf(root))
		return
	}
	decodeBinary(root)
	p.walk("", root, at(path, root.Line))
	if !p.named("version") {
		fail(0, "version", "is missing, expected \"version: 0.1\" as the first line")
	}
}

// decodeBinary replaces each valid !!binary value below n with its bytes. A variable can hold text that is not UTF-8, which
// Loaded.YAML prints in that form.
func decodeBinary(n *yaml.Node) {
	var text string
	if n.Kind == yaml.ScalarNode && n.Tag == "!!binary" && n.Decode(&text) == nil {
		n.Tag, n.Style, n.Value = "", yaml.DoubleQuotedStyle, text
	}
	for _, child := range n.Content {
		decodeBinary(child)
	}
}

// Document parses a file that must contain exactly one YAML document, and returns its root or a problem. want describes
// the expected content for error messages.
func Document(path string, body []byte, want string) (*yaml.Node, *Problem) {
	dec := yaml.NewDecoder(bytes.NewReader(body))
	var doc, second yaml.Node
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, new(ProblemAt(path, 0, "", "is empty, expected "+want))
	case err != nil:
		return nil, new(SyntaxProblem(path, body, err))
	case !errors.Is(dec.Decode(&second), io.EOF):
		// A no-break space after the first key turns that line into a document of its own.
		if line, reason := findEncodingProblem(body); reason != "" && second.Line == 0 {
			return nil, new(ProblemAt(path, line, "", reason))
		}
		return nil, new(ProblemAt(path, second.Line, "", "contains more than one YAML document, expected one"))
	case doc.Content[0].Kind == yaml.ScalarNode && len(doc.Content[0].Value) > maxQuotedScalar: // for example, a secret file
		return nil, new(ProblemAt(path, doc.Content[0].Line, "", "got "+notASection(doc.Content[0])+", expected "+want))
	}
	return Resolve(doc.Content[0]), nil
}

// SyntaxProblem explains err, the error that the YAML library returned for body.
func SyntaxProblem(path string, body []byte, err error) Problem {
	line, reason := findEncodingProblem(body)
	if reason == "" {
		line, reason = explainSyntaxError(body, err)
	}
	return ProblemAt(path, line, "", cmp.Or(reason, err.Error()))
}

// Nearest returns the candidate that word is probably a misspelling of, or "" if none is similar.
func Nearest(word string, candidates []string) string {
	word = strings.ToLower(word)
	best, bestDistance := "", min(len(word)/3+2, 4)
	for _, candidate := range candidates {
		if d := distance(word, candidate); d < bestDistance {
			best, bestDistance = candidate, d
		}
	}
	return best
}

// ProblemAt returns a problem at a line of a file. Line 0 means the whole file.
func ProblemAt(path string, line int, key, text string) Problem {
	return Problem{Where: at(path, line), Key: key, Text: text}
}

// findEncodingProblem returns the first line that another program has damaged. Windows editors may save in a legacy code
// page or in UTF-16 without a byte order mark. Text copied from a web page may contain code fences, or no-break spaces
// that YAML treats as letters.
func findEncodingProblem(body []byte) (line int, reason string) {
	for text := range bytes.Lines(body) {
		line++
		switch {
		case !utf8.Valid(text), bytes.IndexByte(text, 0) >= 0:
			return line, "is not UTF-8: save the file as UTF-8"
		case bytes.HasPrefix(bytes.TrimSpace(text), []byte("```")):
			return line, "is a Markdown code fence, not YAML: remove this line"
		case bytes.ContainsRune(text, '\u00a0'):
			return line, "contains a no-break space, probably copied from a web page: replace it with a normal space"
		}
	}
	return 0, ""
}

// unquoted is the message for a value that needs quotes, such as a schedule.
const unquoted = "has a value that begins with a character that is reserved in YAML, such as @ or *: put quotes around it"

// explainSyntaxError adds a remedy to common YAML parser errors. It does not quote the file, which may contain secrets.
func explainSyntaxError(body []byte, err error) (line int, reason string) {
	if _, name, ok := strings.Cut(err.Error(), "unknown anchor '"); ok {
		name, _, _ = strings.Cut(name, "'")
		before, _, _ := strings.Cut(string(body), "*"+name)
		return 1 + strings.Count(before, "\n"), "refers to an undefined YAML anchor: put quotes around a value that begins with *"
	}
	if _, err := fmt.Sscanf(err.Error(), "yaml: line %d:", &line); err != nil {
		line = 1 // the parser omits the number of the first line
	}
	lines := strings.Split(string(body), "\n")
	switch {
	case line < 1 || line > len(lines):
	case strings.HasSuffix(err.Error(), "did not find expected alphabetic or numeric character"):
		return line, unquoted
	case strings.HasSuffix(err.Error(), "mapping values are not allowed in this context"):
		return line,
			"has an unexpected colon: check the indentation, and put quotes around a value that ends with a colon or has a space after one"
	case strings.HasSuffix(err.Error(), "found incompatible YAML document"):
		return line, "has a %YAML directive for a version other than 1.1: remove the directive"
	case !strings.HasSuffix(err.Error(), "found character that cannot start any token"):
	case strings.HasPrefix(strings.TrimLeft(lines[line-1], " "), "\t"):
		return line, "is indented with a tab, expected spaces"
	default:
		return line, unquoted
	}
	return 0, ""
}

// at formats a location as path:line, or as path alone if line is 0.
func at(path string, line int) string {
	if line == 0 {
		return path
	}
	return fmt.Sprintf("%s:%d", path, line)
}

// walk applies each entry of a mapping. The entries get their own line numbers unless where is a variable.
func (p *parser) walk(section string, n *yaml.Node, where string) {
	seen := map[string]bool{}
	all := Entries(n)
	for i := 0; i+1 < len(all); i += 2 {
		name, child := all[i], Resolve(all[i+1])
		path, place := join(section, p.keyName(section, name.Value)), relocate(where, name.Line)
		switch {
		case section == "" && p.isTemplate(path, all[i+1]):
			if !strings.HasPrefix(path, "x-") {
				p.notice(place, path, "is not a setting, and is used only as a YAML anchor%s", p.nearest(path))
			}
		case name.Kind != yaml.ScalarNode || name.Value == "":
			p.problems = append(p.problems, Problem{Where: place, Key: section, Text: "has a key that is empty or not text"})
		case seen[name.Value]:
			p.problems = append(p.problems, Problem{Where: place, Key: path, Text: "is set twice"})
		default:
			seen[name.Value] = true
			p.put(path, child, place)
		}
	}
}

// isTemplate reports whether an unknown top-level key exists only to be referenced, like the x- keys of Compose files.
// Such keys occur in practice because distribution ignores unknown keys.
func (p *parser) isTemplate(name string, n *yaml.Node) bool {
	return p.byPath[name] == nil && !p.sections[name] && (strings.HasPrefix(name, "x-") || n.Anchor != "")
}

// Entries returns the alternating keys and values of a mapping, including merged (<<) entries that it does not override.
func Entries(n *yaml.Node) []*yaml.Node { return merged(n, map[*yaml.Node]bool{}) }

// merged implements Entries. It visits each mapping once, because aliases can form cycles.
func merged(n *yaml.Node, seen map[*yaml.Node]bool) (all []*yaml.Node) {
	if seen[n] || n.Kind != yaml.MappingNode {
		return nil
	}
	seen[n] = true
	var from []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, child := n.Content[i], Resolve(n.Content[i+1])
		switch {
		case name.ShortTag() != "!!merge" || child.Kind == yaml.ScalarNode:
			all = append(all, name, n.Content[i+1])
		case child.Kind == yaml.SequenceNode:
			from = append(from, child.Content...)
		default:
			from = append(from, child)
		}
	}
	given := map[string]bool{}
	for i := 0; i < len(all); i += 2 {
		given[all[i].Value] = true
	}
	for _, item := range from {
		more := merged(Resolve(item), seen)
		for i := 0; i+1 < len(more); i += 2 {
			if !given[more[i].Value] {
				given[more[i].Value] = true
				all = append(all, more[i], more[i+1])
			}
		}
	}
	return all
}

// Resolve follows a limited number of aliases and returns the target node.
func Resolve(n *yaml.Node) *yaml.Node {
	for range maxAliasDepth {
		if n.Kind != yaml.AliasNode {
			break
		}
		n = n.Alias
	}
	return n
}

// relocate returns the location of another line in the same file.
func relocate(where string, line int) string {
	if where == "" || where[0] == '$' {
		return where
	}
	for i := len(where) - 1; i >= 0; i-- {
		if where[i] == ':' {
			return at(where[:i], line)
		}
	}
	return at(where, line)
}

// kindOf describes a node for a message, without revealing secrets.
func kindOf(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a section"
	case yaml.SequenceNode:
		return "a list"
	case yaml.ScalarNode:
		if _, login := withoutLogin(n.Value); login || looksGenerated(n.Value) || redact.Finds(n.Value) {
			return hiddenText
		}
		return fmt.Sprintf("%q", clip(n.Value))
	}
	return "nothing"
}

// clip shortens a value for a message.
func clip(s string) string { return units.Excerpt(s, 80) }
