package config

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/redact"
)

// class says what becomes of a key.
type class int

const (
	honoured class = iota
	// needless: accepted with one notice that says why nothing needs it here.
	needless
	// refused: if it asks for anything, it is named with its line, and what to do instead.
	refused
)

// key is one line of the table.
type key struct {
	path  string
	class class
	// formerly is the path under which the key was released, if it has been renamed since. Both paths are accepted.
	formerly string
	// spelled is the path that was used to set the key, and spelledAt is where.
	spelled, spelledAt string
	// into receives the value; nil unless honoured.
	into value
	// wish is what was said of a refused key; nil for others.
	wish *wish
	// def is the default as it would be written; empty is the field's zero.
	def string
	// written is the value in effect as the file or the environment spelled it; empty for a default.
	written string
	// zero says that 0 leaves it open, as distribution has it.
	zero bool
	// narrows says that more get in without a value, so that an empty one is taken for a mistake.
	narrows bool
	// blank says that "" in a file is a value too, and not the lack of one.
	blank  bool
	secret bool
	// file says that the value names a file, or several, which must be there; it is how to come by one.
	file string
	// doc is what the key does, why it is needless, or what to do instead.
	doc string
}

// leavesOpen is true for a value that says nothing, so that the default holds.
func (key *key) leavesOpen(n *yaml.Node) bool {
	if _, isList := key.into.(list); isList && key.def != "" && n.Kind == yaml.SequenceNode {
		return false // [] takes the default away
	}
	if _, named := key.into.(mention); named || key.blank && n.Tag == "!!str" {
		return false
	}
	return empty(n) || key.zero && slices.Contains([]string{"0", "0s", "-1"}, n.Value)
}

// keyring reads values into a table of keys and notes where each came from.
type keyring struct {
	keys     []key
	byPath   map[string]*key
	sections map[string]bool
	// source of each key or section that was named.
	source map[string]string
	// from has the regular files that NAME_FILE variables name, by their keys.
	from map[string]string
	// hollow says which of them hold no value.
	hollow map[string]error
	// credentials is systemd's directory of them, or empty.
	credentials string
	// hidden are the keys to which a variable gives another value than the file does.
	hidden   map[string]bool
	problems []Problem
	notices  []string
	// warnings are the notices about probable mistakes.
	warnings []string
	// noIntervals are schedules that Examine judges: it knows whether the node is new.
	noIntervals []noInterval
}

// newKeyring sets every default. A default that does not parse is a defect of the table and panics; a test reads it.
func newKeyring(keys []key) *keyring {
	k := &keyring{keys: keys, byPath: map[string]*key{}, sections: map[string]bool{}, source: map[string]string{}, hidden: map[string]bool{}}
	k.from, k.hollow = map[string]string{}, map[string]error{}
	for i := range keys {
		key := &keys[i]
		k.byPath[key.path] = key
		if key.formerly != "" {
			k.byPath[key.formerly] = key
		}
		for s := parentOf(key.path); s != ""; s = parentOf(s) {
			k.sections[s] = true
		}
		if key.into == nil || key.def == "" {
			continue
		}
		if err := key.into.set(scalar(key.def)); err != nil {
			panic(fmt.Sprintf("default of %s: %s", key.path, err))
		}
	}
	return k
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

// problem notes what is wrong with the key, where its value came from.
func (k *keyring) problem(path, format string, args ...any) {
	k.problems = append(k.problems, Problem{Where: k.source[path], Key: path, Text: redact.Text(fmt.Sprintf(format, args...))})
}

// isVariable says whether a source is the environment.
func isVariable(source string) bool { return strings.HasPrefix(source, "$") }

func (k *keyring) notice(where, path, format string, args ...any) {
	k.notices = append(k.notices, Problem{Where: where, Key: path, Text: redact.Text(fmt.Sprintf(format, args...))}.String())
}

// named is true when the file or the environment speaks of the key or of anything in the section.
func (k *keyring) named(path string) bool { return k.source[path] != "" }

// put gives a node to whatever path is: a key, a section, or neither.
func (k *keyring) put(path string, n *yaml.Node, where string) {
	key := k.byPath[path]
	if key != nil && !empty(n) {
		k.checkOneName(key, path, where)
	}
	switch {
	case key != nil && key.class == needless:
		if !empty(n) {
			k.notice(where, path, "ignored: %s", key.doc)
		}
	case key != nil && key.class == refused:
		key.wish.said, k.source[path] = n, where
	case key == nil && !k.sections[path]:
		k.problems = append(k.problems, Problem{Where: where, Key: path, Text: "unknown key" + k.nearest(path)})
	case k.sections[path] && (empty(n) || n.Kind == yaml.MappingNode):
		k.mark(path, where) // "filesystem:" names a section and leaves it as it is
		k.walk(path, n, where)
	case key == nil:
		k.problems = append(k.problems, Problem{Where: where, Key: path,
			Text: fmt.Sprintf("got %s, expected a section with keys such as %s", notASection(n), k.example(path))})
	case key.narrows && key.leavesOpen(trimmed(n)):
		k.problems = append(k.problems, Problem{Where: where, Key: path, Text: "is empty, which could allow more access than intended: set a value, or remove the key"})
	case key.leavesOpen(n):
		k.unsay(key)
	default:
		k.set(key, n, where)
	}
}

// checkOneName records the path by which a key is set, and reports a renamed key that is set by both its paths.
func (k *keyring) checkOneName(key *key, path, where string) {
	if key.spelled != "" && key.spelled != path {
		k.problems = append(k.problems, Problem{Where: where, Key: path,
			Text: fmt.Sprintf("is the same setting as %s (%s): keep only %s", key.spelled, key.spelledAt, key.path)})
	}
	key.spelled, key.spelledAt = path, where
}

// set gives a key its value.
func (k *keyring) set(key *key, n *yaml.Node, where string) {
	path, n := key.path, trimmed(n)
	inFile, before := k.named(path) && !isVariable(k.source[path]), fmt.Sprint(key.into.plain())
	k.mark(path, where)
	key.written = n.Value
	switch {
	case k.sections[path] && len(n.Value) > wordBound:
		k.problem(path, "got %s, expected a section with keys such as %s", notASection(n), k.example(path))
	case !key.secret && folded.MatchString(n.Value):
		k.problem(path, "has another setting in its value: is the next line indented too far, or a space missing after its colon?")
	default:
		if err := key.into.set(n); err != nil { // a secret key takes any text, so none is quoted
			k.problem(path, "%s", err)
		}
	}
	k.hidden[path] = inFile && isVariable(where) && fmt.Sprint(key.into.plain()) != before
}

// unsay takes back what was said of a key before, if it may be empty; of others nothing is said, and they stay as they are.
func (k *keyring) unsay(key *key) {
	if key.def == "" && key.into.set(scalar("")) == nil {
		key.written = ""
		delete(k.source, key.path)
	}
}

// refuse names what is wanted and not supported.
func (k *keyring) refuse() {
	for _, key := range k.keys {
		if key.class == refused && key.wish.asks() {
			k.problem(key.path, "not supported: %s", key.doc)
		}
	}
}

// says is true when a key of the section was given a value; the section may also be there with nothing in it.
func (k *keyring) says(section string) bool {
	return slices.ContainsFunc(k.keys, func(key key) bool {
		return key.class == honoured && strings.HasPrefix(key.path, section+".") && k.named(key.path) && !isZero(key.into.plain())
	})
}

// mark notes the source of a path, and of the sections above it that had none.
func (k *keyring) mark(path, where string) {
	k.source[path] = where
	for s := parentOf(path); s != ""; s = parentOf(s) {
		if k.source[s] == "" {
			k.source[s] = where
		}
	}
}

// nearest answers " (did you mean ...?)" for a key that is not there.
func (k *keyring) nearest(path string) string {
	best, bestDistance := "", 4
	for _, key := range k.keys {
		for p := key.path; p != ""; p = parentOf(p) {
			d := distance(path, p)
			if parentOf(p) != parentOf(path) && lastOf(p) == lastOf(path) && key.class == honoured {
				d = min(d, 3) // the right name in the wrong section
			}
			if d < bestDistance {
				best, bestDistance = p, d
			}
		}
	}
	if best == "" {
		return ""
	}
	return " (did you mean " + best + "?)"
}

func lastOf(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }

// example names up to three keys of a section.
func (k *keyring) example(section string) string {
	var names []string
	for _, key := range k.keys {
		if rest, ok := strings.CutPrefix(key.path, section+"."); ok && key.class == honoured && len(names) < 3 {
			name, _, _ := strings.Cut(rest, ".")
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return strings.Join(names, ", ")
}

// distance is Levenshtein's, of bytes, cut short for long texts.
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
