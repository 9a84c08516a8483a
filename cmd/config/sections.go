package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// sections is a list of them. It gathers what file and environment say, and is read when both have spoken.
type sections struct {
	// what names the entries, for messages. blank answers the keys of one, bound to nothing that is kept.
	what  string
	blank func(section string) []key
	said  *yaml.Node
	shown []map[string]any
}

func (v *sections) set(n *yaml.Node) error {
	if !empty(n) && (n.Kind != yaml.SequenceNode || len(n.Content) > listBound) {
		return fmt.Errorf("got %s, expected a list of at most %d %s: begin each with `- name:`", notASection(n), listBound, v.what)
	}
	v.said = n
	return nil
}

// plain has no secret.
func (v *sections) plain() any { return v.shown }

// takes says whether the rest of a variable's name is an entry, or a key of one.
func (v *sections) takes(rest []string) bool {
	_, err := strconv.ParseUint(rest[0], 10, 8)
	return err == nil && newKeyring(v.blank(rest[0])).knows(rest)
}

func (v *sections) setAt(rest []string, s string) {
	entry, leaf := newKeyring(v.blank(rest[0])), structure(s)
	if key, below := entry.find(rest); key != nil {
		if leaf = entry.nodeFor(key, s); len(below) > 1 { // a name in a table may have underscores: 0_PEOPLE_ALLOW_GROUPS_DIRECT
			rest = append(slices.Clone(rest[:len(rest)-len(below)]), strings.Join(below, "_"))
		}
	}
	v.said = graft(v.said, rest, leaf)
}

// keysBelow puts keys below a section.
func keysBelow(section string, keys []key) []key {
	for i := range keys {
		keys[i].path = join(section, keys[i].path)
	}
	return keys
}

// entry reads one of a list into its keys, with a keyring of its own.
func (k *keyring) entry(section string, keys []key, n *yaml.Node) *keyring {
	one := newKeyring(keys)
	maps.Copy(one.source, k.source)
	one.put(section, n, relocate(k.source[parentOf(section)], n.Line))
	one.credentials = k.credentials
	one.locateFiles()
	one.settleMisplaced()
	return one
}

// keep takes over what was found in an entry.
func (v *sections) keep(k *keyring, section string, one *keyring) {
	k.source, k.problems = one.source, append(k.problems, one.problems...)
	k.warnOfUnits(one.keys)
	entry := map[string]any{}
	for _, key := range one.keys {
		if key.class != honoured {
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
			if into, _ = entry[lastOf(parent)].(map[string]any); into == nil {
				into = map[string]any{}
				entry[lastOf(parent)] = into
			}
		}
		into[lastOf(key.path)] = value
	}
	v.shown = append(v.shown, entry)
}

// sectionsAt answers the list that the table has at a path.
func (k *keyring) sectionsAt(path string) *sections {
	v, _ := k.byPath[path].into.(*sections)
	return v
}
