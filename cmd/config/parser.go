package config

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// class determines how a key is treated.
type class int

const (
	supported class = iota
	// ignored keys are accepted with a notice that explains why they are unnecessary.
	ignored
	// unsupported keys are an error if their value enables anything. The error suggests an alternative.
	unsupported
)

// key is one row of the key table.
type key struct {
	path  string
	class class
	// formerly is the path under which the key was released, if it has been renamed since. Both paths are accepted.
	formerly string
	// spelled is the path that was used to set the key, either path or formerly. spelledAt is the location of that use.
	spelled, spelledAt string
	// into receives the value. It is nil unless the key is supported.
	into value
	// unsupported collects the value of an unsupported key. It is nil for other keys.
	unsupported *unsupportedValue
	// def is the default in YAML syntax. Empty means the field's zero value.
	def string
	// written is the effective value as it was written in the file or the environment. It is empty for a default.
	written string
	// zero means that 0 or -1 selects the default, as in distribution.
	zero bool
	// restricts means that the key limits access, so an empty value is rejected as a probable mistake.
	restricts bool
	// blank means that "" in a file is a value and does not select the default.
	blank  bool
	secret bool
	// file is non-empty if the value names files that must exist. It holds the remedy for a missing file.
	file string
	// doc describes a supported key, explains why a key is ignored, or gives the alternative to an unsupported key.
	doc string
}

// selectsDefault reports whether n counts as no value, so that the default applies.
func (key *key) selectsDefault(n *yaml.Node) bool {
	if _, isList := key.into.(list); isList && key.def != "" && n.Kind == yaml.SequenceNode {
		return false // [] overrides the default with an empty list
	}
	if _, named := key.into.(presenceFlag); named || (key.blank && n.Tag == "!!str") {
		return false
	}
	return empty(n) || (key.zero && slices.Contains([]string{"0", "0s", "-1"}, n.Value))
}

// parser reads values into a key table and records their sources, problems and notices.
type parser struct {
	keys     []key
	byPath   map[string]*key
	sections map[string]bool
	// source holds the location at which each key or section was set.
	source map[string]string
	// valueFiles maps keys to the regular files that their NAME_FILE variables name.
	valueFiles map[string]string
	// emptyFiles holds an error for each key whose file contains no value.
	emptyFiles map[string]error
	// credentials is systemd's credentials directory, or empty.
	credentials string
	// overridden marks the keys for which a variable replaces a different value from the file.
	overridden map[string]bool
	problems   []Problem
	notices    []string
	// warnings are the notices about probable mistakes.
	warnings []string
	// noIntervals are the schedules without a positive interval. Examine reports them, because it knows whether the node
	// is new.
	noIntervals []noInterval
}

// newParser returns a parser with all defaults applied. It panics if a default is invalid; a test covers the table.
func newParser(keys []key) *parser {
	p := &parser{
		keys:       keys,
		byPath:     map[string]*key{},
		sections:   map[string]bool{},
		source:     map[string]string{},
		overridden: map[string]bool{},
	}
	p.valueFiles, p.emptyFiles = map[string]string{}, map[string]error{}
	for i := range keys {
		key := &keys[i]
		p.byPath[key.path] = key
		if key.formerly != "" {
			p.byPath[key.formerly] = key
		}
		for s := parentOf(key.path); s != ""; s = parentOf(s) {
			p.sections[s] = true
		}
		if key.into == nil || key.def == "" {
			continue
		}
		if err := key.into.set(scalar(key.def)); err != nil {
			panic(fmt.Sprintf("default of %s: %s", key.path, err))
		}
	}
	return p
}

func parentOf(path string) string {
	i := strings.LastIndexByte(path, '.')
	return path[:max(i, 0)]
}

func join(section, name string) string {
	if section == "" {
		return name
	}
	return section + "." + name
}

func scalar(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: s} }

// problem records an error for a key, at the location where the key was set.
func (p *parser) problem(path, format string, args ...any) {
	p.problems = append(p.problems, Problem{Where: p.source[path], Key: path, Text: redact.Text(fmt.Sprintf(format, args...))})
}

// isVariable reports whether a source is an environment variable.
func isVariable(source string) bool { return strings.HasPrefix(source, "$") }

func (p *parser) notice(where, path, format string, args ...any) {
	p.notices = append(p.notices, Problem{Where: where, Key: path, Text: redact.Text(fmt.Sprintf(format, args...))}.String())
}

// named reports whether the file or the environment mentions the key, or any key in the section.
func (p *parser) named(path string) bool { return p.source[path] != "" }

// put applies a YAML node to the key or section at path. It reports an unknown path as a problem.
func (p *parser) put(path string, n *yaml.Node, where string) {
	key := p.byPath[path]
	if key != nil && !empty(n) {
		p.checkOneName(key, path, where)
	}
	switch {
	case key != nil && key.class == ignored:
		if !empty(n) {
			p.notice(where, path, "ignored: %s", key.doc)
		}
	case key != nil && key.class == unsupported:
		key.unsupported.node, p.source[path] = n, where
	case key == nil && !p.sections[path]:
		p.problems = append(p.problems, Problem{Where: where, Key: path, Text: "unknown key" + p.nearest(path)})
	case p.sections[path] && (empty(n) || n.Kind == yaml.MappingNode):
		p.mark(path, where) // an empty "filesystem:" selects the section without changing it
		p.walk(path, n, where)
	case key == nil:
		p.problems = append(p.problems, Problem{Where: where, Key: path,
			Text: fmt.Sprintf("got %s, expected a section with keys such as %s", notASection(n), p.example(path))})
	case key.restricts && key.selectsDefault(trimmed(n)):
		p.problems = append(p.problems, Problem{
			Where: where,
			Key:   path,
			Text:  "is empty, which could allow more access than intended: set a value, or remove the key",
		})
	case key.selectsDefault(n):
		p.unset(key)
	default:
		p.set(key, n, where)
	}
}

// checkOneName records the path by which a key is set, and reports a renamed key that is set by both its paths.
func (p *parser) checkOneName(key *key, path, where string) {
	if key.spelled != "" && key.spelled != path {
		p.problems = append(p.problems, Problem{Where: where, Key: path,
			Text: fmt.Sprintf("is the same setting as %s (%s): keep only %s", key.spelled, key.spelledAt, key.path)})
	}
	key.spelled, key.spelledAt = path, where
}

// set parses and stores the value of a key.
func (p *parser) set(key *key, n *yaml.Node, where string) {
	path, n := key.path, trimmed(n)
	inFile, before := p.named(path) && !isVariable(p.source[path]), fmt.Sprint(key.into.plain())
	p.mark(path, where)
	key.written = n.Value
	switch {
	case p.sections[path] && len(n.Value) > maxQuotedScalar:
		p.problem(path, "got %s, expected a section with keys such as %s", notASection(n), p.example(path))
	case !key.secret && foldedSecret.MatchString(n.Value):
		p.problem(path, "has another setting in its value: is the next line indented too far, or a space missing after its colon?")
	default:
		if err := key.into.set(n); err != nil { // secret keys accept any text, so no error quotes a secret
			p.problem(path, "%s", err)
		}
	}
	p.overridden[path] = inFile && isVariable(where) && fmt.Sprint(key.into.plain()) != before
}

// unset clears a key that has no default and accepts an empty value. Other keys keep their values.
func (p *parser) unset(key *key) {
	if key.def == "" && key.into.set(scalar("")) == nil {
		key.written = ""
		delete(p.source, key.path)
	}
}

// rejectUnsupported records a problem for each unsupported key that enables something.
func (p *parser) rejectUnsupported() {
	for _, key := range p.keys {
		if key.class == unsupported && key.unsupported.enabled() {
			p.problem(key.path, "not supported: %s", key.doc)
		}
	}
}

// hasValues reports whether any key in the section was given a value. Unlike named, it is false for an empty section.
func (p *parser) hasValues(section string) bool {
	return slices.ContainsFunc(p.keys, func(key key) bool {
		return key.class == supported && strings.HasPrefix(key.path, section+".") && p.named(key.path) && !isZero(key.into.plain())
	})
}

// mark records the source of path, and of the enclosing sections that have no source yet.
func (p *parser) mark(path, where string) {
	p.source[path] = where
	for s := parentOf(path); s != ""; s = parentOf(s) {
		if p.source[s] == "" {
			p.source[s] = where
		}
	}
}

// nearest returns " (did you mean ...?)" for an unknown key, or "" if no key is similar.
func (p *parser) nearest(path string) string {
	best, bestDistance := "", 4
	for _, key := range p.keys {
		for candidate := key.path; candidate != ""; candidate = parentOf(candidate) {
			d := distance(path, candidate)
			if parentOf(candidate) != parentOf(path) && lastOf(candidate) == lastOf(path) && key.class == supported {
				d = min(d, 3) // the right name in the wrong section
			}
			if d < bestDistance {
				best, bestDistance = candidate, d
			}
		}
	}
	if best == "" {
		return ""
	}
	return " (did you mean " + best + "?)"
}

func lastOf(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }

// example lists up to three keys of a section.
func (p *parser) example(section string) string {
	var names []string
	for _, key := range p.keys {
		if rest, ok := strings.CutPrefix(key.path, section+"."); ok && key.class == supported && len(names) < 3 {
			name, _, _ := strings.Cut(rest, ".")
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return strings.Join(names, ", ")
}

// distance returns the Levenshtein distance in bytes, or a large constant if either string is long.
func distance(a, b string) int {
	const bound = 64
	if len(a) > bound || len(b) > bound {
		return bound
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
