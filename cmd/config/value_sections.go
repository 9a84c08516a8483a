package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// sections is a list of sections. It collects YAML from the file and the environment, and is parsed after both were read.
type sections struct {
	// noun names the entries in messages. blank returns the keys of one entry, bound to throwaway values.
	noun  string
	blank func(section string) []key
	node  *yaml.Node
	shown []map[string]any
	// entries holds the parser of each entry.
	entries []*parser
}

func (s *sections) set(n *yaml.Node) error {
	if !empty(n) && (n.Kind != yaml.SequenceNode || len(n.Content) > maxListEntries) {
		return fmt.Errorf("got %s, expected a list of at most %d %s: begin each with `- name:`", notASection(n), maxListEntries, s.noun)
	}
	s.node = n
	return nil
}

// plain returns the entries with secrets redacted.
func (s *sections) plain() any { return s.shown }

// acceptsSubpath reports whether the rest of a variable's name denotes an entry or one of its keys.
func (s *sections) acceptsSubpath(rest []string) bool {
	_, err := strconv.ParseUint(rest[0], 10, 8)
	return err == nil && newParser(s.blank(rest[0])).knows(rest)
}

func (s *sections) setAt(rest []string, input string) {
	entry, leaf := newParser(s.blank(rest[0])), parseStructured(input)
	if key, below := entry.find(rest); key != nil {
		leaf = entry.nodeFor(key, input)
		if len(below) > 1 { // a map key may contain underscores: 0_PEOPLE_ALLOW_GROUPS_DIRECT
			rest = append(slices.Clone(rest[:len(rest)-len(below)]), strings.Join(below, "_"))
		}
	}
	s.node = graft(s.node, rest, leaf)
}

// keysBelow prefixes the paths of keys with section.
func keysBelow(section string, keys []key) []key {
	for i := range keys {
		keys[i].path = join(section, keys[i].path)
	}
	return keys
}

// entry parses one list entry into keys, and returns the separate parser that it used.
func (p *parser) entry(section string, keys []key, n *yaml.Node) *parser {
	item := newParser(keys)
	maps.Copy(item.source, p.source)
	item.put(section, n, relocate(p.source[parentOf(section)], n.Line))
	item.credentials = p.credentials
	item.expandPaths()
	item.redactMisplaced()
	return item
}

// merge copies the sources and problems of an entry's parser to p, and records the entry's values for printing.
func (s *sections) merge(p *parser, section string, item *parser) {
	p.source, p.problems = item.source, append(p.problems, item.problems...)
	p.warnOfUnits(item.keys)
	entry := map[string]any{}
	for _, key := range item.keys {
		if key.class != supported {
			continue
		}
		value, into := printable(key.into.plain()), entry
		if isZero(value) {
			continue
		}
		if names, ok := value.(map[string][]string); ok && key.secret {
			for name := range names {
				names[name] = []string{redacted}
			}
		} else if key.secret {
			value = redacted
		}
		if parent := parentOf(key.path); parent != section {
			into, _ = entry[lastOf(parent)].(map[string]any)
			if into == nil {
				into = map[string]any{}
				entry[lastOf(parent)] = into
			}
		}
		into[lastOf(key.path)] = value
	}
	s.shown = append(s.shown, entry)
	s.entries = append(s.entries, item)
}

// sectionsAt returns the list of sections at path.
func (p *parser) sectionsAt(path string) *sections {
	v, _ := p.byPath[path].into.(*sections)
	return v
}
