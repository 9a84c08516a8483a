package yamlfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// Pairs calls each with the keys and values of a mapping.
func (r *Reader) Pairs(where string, n *yaml.Node, each func(key, value *yaml.Node)) {
	if r.mapping(where, n) {
		for pair := range slices.Chunk(config.Entries(n), 2) {
			each(config.Resolve(pair[0]), config.Resolve(pair[1]))
		}
	}
}

// mapping says whether a node is one with each name once, and so is all that it merges: what a merge passes over may be a limit.
func (r *Reader) mapping(where string, n *yaml.Node) bool {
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
		case key.ShortTag() != "!!merge", !slices.ContainsFunc(from, func(m *yaml.Node) bool { return !r.mapping("<<", config.Resolve(m)) }):
			first[key.Value] = key.Line
			continue
		}
		return false
	}
	return true
}

// Unexpected notes that a node is not what was wanted.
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

// Null says whether nothing was written as a value.
func Null(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

const tagged = "got %.80q: ! is reserved in YAML, and patterns cannot be negated"

// Text is a value as it was written: 1.10 is not the number 1.1.
func (r *Reader) Text(where string, n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		r.Unexpected(n, where, "a word, without a space after its colon")
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str":
		r.Fail(n.Line, where, tagged, n.Tag)
	case n.Kind != yaml.ScalarNode, Null(n):
		r.Unexpected(n, where, "a word")
	}
	return n.Value
}

// List takes one value for a list of one.
func (r *Reader) List(where string, n *yaml.Node) (out []string) {
	if n.Kind != yaml.SequenceNode {
		if n.Style == 0 && strings.Contains(n.Value, ",") {
			r.Unexpected(n, where, "one word, or a list in brackets: [a, b]")
		}
		return []string{r.Text(where, n)}
	}
	if n.ShortTag() != "!!seq" {
		r.Fail(n.Line, where, tagged, n.Tag)
	}
	for _, item := range n.Content {
		out = append(out, r.Text(where, config.Resolve(item)))
	}
	return out
}
