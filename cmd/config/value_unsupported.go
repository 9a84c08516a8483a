package config

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// unsupportedValue collects the value of an unsupported key from the file and the environment. After both were read, the
// key is rejected only if it enables something. A value that is disabled, empty or distribution's default is accepted.
type unsupportedValue struct {
	// requires is the subkey without which distribution ignores the key. If it is empty, any value enables the feature.
	requires string
	// def is distribution's default.
	def string
	// byPresence means that the key enables a feature by being present, as a storage driver does.
	byPresence bool
	node       *yaml.Node
}

// add sets a variable's value at a path under the key. An empty value only clears an earlier one.
func (u *unsupportedValue) add(path []string, s string) {
	if s != "" || u.node != nil {
		u.node = graft(u.node, path, parseStructured(s))
	}
}

// graft returns a copy of n with leaf at path, creating lists and sections as needed.
func graft(n *yaml.Node, path []string, leaf *yaml.Node) *yaml.Node {
	if len(path) == 0 {
		return leaf
	}
	if i, err := strconv.ParseUint(path[0], 10, 8); err == nil {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		if n != nil && n.Kind == yaml.SequenceNode {
			list.Content = slices.Clone(n.Content)
		}
		for len(list.Content) <= int(i) {
			list.Content = append(list.Content, scalar(""))
		}
		list.Content[i] = graft(Resolve(list.Content[i]), path[1:], leaf)
		return list
	}
	section := &yaml.Node{Kind: yaml.MappingNode}
	if n != nil && n.Kind == yaml.MappingNode {
		section.Content = Entries(n)
	}
	for i := 0; i+1 < len(section.Content); i += 2 {
		if strings.EqualFold(section.Content[i].Value, path[0]) {
			section.Content[i+1] = graft(Resolve(section.Content[i+1]), path[1:], leaf)
			return section
		}
	}
	section.Content = append(section.Content, scalar(strings.ToLower(path[0])), graft(nil, path[1:], leaf))
	return section
}

// enabled reports whether the value enables the unsupported feature.
func (u *unsupportedValue) enabled() bool {
	switch {
	case u.node == nil:
		return false
	case u.byPresence:
		return true
	case u.node.Kind == yaml.ScalarNode && u.def != "":
		return !empty(u.node) && !strings.EqualFold(u.node.Value, u.def)
	}
	var subpath []string
	if u.requires != "" {
		subpath = strings.Split(u.requires, ".")
	}
	return hasEnabledValue(u.node, subpath, map[*yaml.Node]bool{})
}

// hasEnabledValue reports whether n contains a value that is neither empty nor false, under subpath if that is given. It
// visits each node once, because aliases can form cycles.
func hasEnabledValue(n *yaml.Node, subpath []string, seen map[*yaml.Node]bool) bool {
	n = Resolve(n)
	if seen[n] || empty(n) {
		return false
	}
	seen[n] = true
	switch n.Kind {
	case yaml.ScalarNode:
		on, known := parseBool(n.Value)
		return on || !known
	case yaml.SequenceNode:
		return slices.ContainsFunc(n.Content, func(child *yaml.Node) bool { return hasEnabledValue(child, subpath, seen) })
	}
	all := Entries(n)
	if switchedOff(all) {
		return false
	}
	for i := 0; i+1 < len(all); i += 2 {
		if len(subpath) == 0 && hasEnabledValue(all[i+1], nil, seen) {
			return true
		}
		if len(subpath) > 0 && all[i].Value == subpath[0] && hasEnabledValue(all[i+1], subpath[1:], seen) {
			return true
		}
	}
	return false
}

// switchedOff reports whether a section has `enabled: false` or `disabled: true`.
func switchedOff(section []*yaml.Node) bool {
	for i := 0; i+1 < len(section); i += 2 {
		on, known := parseBool(Resolve(section[i+1]).Value)
		turnsOff := (section[i].Value == "enabled" && !on) || (section[i].Value == "disabled" && on)
		if known && turnsOff {
			return true
		}
	}
	return false
}

// empty reports whether n is null, "", {} or [].
func empty(n *yaml.Node) bool {
	if n.Kind == yaml.ScalarNode {
		return n.Value == "" || n.Tag == "!!null"
	}
	return len(n.Content) == 0
}

// anyURL matches the common regular expressions for "any http or https URL", the only schemes that distribution accepts.
var anyURL = regexp.MustCompile(`^\^?(https\?://)?(\.[*+]\$?)?$`)

// allowsAll reports whether validation.manifests.urls allows every foreign layer, as Pontoon does.
func allowsAll(given *yaml.Node) bool {
	var urls struct{ Allow, Deny []string }
	return given != nil && given.Decode(&urls) == nil && len(urls.Deny) == 0 && slices.ContainsFunc(urls.Allow, anyURL.MatchString)
}
