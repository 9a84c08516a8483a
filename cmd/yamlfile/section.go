package yamlfile

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// Section holds the values of a mapping by key.
type Section map[string]*yaml.Node

// Section parses a mapping and rejects unknown keys. Top-level keys that start with x- are allowed, to hold anchors.
func (r *Reader) Section(where string, n *yaml.Node, known ...string) Section {
	out := Section{}
	r.Pairs(where, n, func(key, value *yaml.Node) {
		switch {
		case slices.Contains(known, key.Value):
			out[key.Value] = value
		case n == r.Root && strings.HasPrefix(key.Value, "x-"):
		case n.Style == yaml.FlowStyle && Null(value) && value.Value == "" && len(out) > 0 &&
			!strings.Contains(key.Value, ":") && config.Nearest(key.Value, known) == "":
			r.Unexpected(key, "unknown key",
				"a key with a value: between { and }, put quotes around a text that contains a comma, and [ ] around a list")
		default:
			r.UnknownKey(key, "unknown key", known...)
		}
	})
	return out
}

// UnknownKey records that key is not one of the known keys, and suggests the most similar one.
func (r *Reader) UnknownKey(key *yaml.Node, where string, known ...string) {
	want := "one of " + strings.Join(known, ", ")
	if similar := config.Nearest(key.Value, known); similar != "" {
		want += " (did you mean " + similar + "?)"
	}
	r.Unexpected(key, where, want)
}

// Items returns the elements of an optional list.
func (r *Reader) Items(s Section, key string) (out []*yaml.Node) {
	if s[key] == nil {
		return nil
	}
	if s[key].Kind != yaml.SequenceNode {
		r.Unexpected(s[key], key, "a list (write [] for an empty list)")
		return nil
	}
	for _, item := range s[key].Content {
		out = append(out, config.Resolve(item))
	}
	return out
}

// Word returns the Text of an optional key, or "".
func (r *Reader) Word(s Section, key string) string {
	if s[key] == nil {
		return ""
	}
	return r.Text(key, s[key])
}

// Patterns returns the List of an optional key and validates each element with check. An empty list is a problem.
func (r *Reader) Patterns(s Section, key string, check func(string) error) []string {
	n := s[key]
	if n == nil {
		return nil
	}
	if Null(n) || (n.Value == "" && len(n.Content) == 0) {
		r.Fail(n.Line, key, "is empty, which is ambiguous: list at least one value")
		return nil
	}
	list := r.List(key, n)
	for _, pattern := range list {
		if err := check(pattern); err != nil {
			r.Fail(n.Line, key, "%v", err)
		}
	}
	return list
}
