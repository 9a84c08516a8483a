package yamlfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// Pairs calls each for every key and value of a mapping.
func (r *Reader) Pairs(where string, n *yaml.Node, each func(key, value *yaml.Node)) {
	if r.checkMapping(where, n) {
		for pair := range slices.Chunk(config.Entries(n), 2) {
			each(config.Resolve(pair[0]), config.Resolve(pair[1]))
		}
	}
}

// checkMapping reports whether n, and every mapping that it merges, is a mapping without duplicate keys. Merged values
// are checked too, because a merge silently skips invalid ones, which could drop a restriction.
func (r *Reader) checkMapping(where string, n *yaml.Node) bool {
	if n.Kind != yaml.MappingNode {
		r.Unexpected(n, where, "a mapping of keys to values")
		return false
	}
	first := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, from := config.Resolve(pair[0]), pair[1:]
		if list := config.Resolve(pair[1]); list.Kind == yaml.SequenceNode {
			from = list.Content
		}
		switch {
		case key.Kind != yaml.ScalarNode:
			r.Unexpected(key, where, "a name")
		case first[key.Value] != 0:
			r.Fail(key.Line, where, "%.80q is a duplicate, first used in line %d", key.Value, first[key.Value])
		case key.ShortTag() != "!!merge",
			!slices.ContainsFunc(from, func(m *yaml.Node) bool { return !r.checkMapping("<<", config.Resolve(m)) }):
			first[key.Value] = key.Line
			continue
		}
		return false
	}
	return true
}

// Unexpected records a problem of the form "got X, expected want".
func (r *Reader) Unexpected(n *yaml.Node, where, want string) {
	got := fmt.Sprintf("%.80q", n.Value)
	switch {
	case strings.ContainsRune(n.Value, '\u00a0'):
		got += " with a no-break space, which is common in text copied from web pages"
	case n.Kind == yaml.MappingNode:
		got = "a key with a value"
	case n.Kind == yaml.SequenceNode:
		got = "a list"
	case Null(n):
		got = "nothing"
	}
	r.Fail(n.Line, where, "got %s, expected %s", got, want)
}

// Null reports whether n is null, as an omitted value is.
func Null(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

const tagMessage = "got %.80q: ! is reserved in YAML, and patterns cannot be negated"

// Text returns a scalar exactly as written, so 1.10 does not become the number 1.1.
func (r *Reader) Text(where string, n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		r.Unexpected(n, where, "a word, without a space after its colon")
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str":
		r.Fail(n.Line, where, tagMessage, n.Tag)
	case n.Kind != yaml.ScalarNode, Null(n):
		r.Unexpected(n, where, "a word")
	}
	return n.Value
}

// List returns a list of strings. It accepts a single scalar as a list of one.
func (r *Reader) List(where string, n *yaml.Node) (out []string) {
	if n.Kind != yaml.SequenceNode {
		if n.Style == 0 && strings.Contains(n.Value, ",") {
			r.Unexpected(n, where, "one word, or a list in brackets: [a, b]")
		}
		return []string{r.Text(where, n)}
	}
	if n.ShortTag() != "!!seq" {
		r.Fail(n.Line, where, tagMessage, n.Tag)
	}
	for _, item := range n.Content {
		out = append(out, r.Text(where, config.Resolve(item)))
	}
	return out
}
