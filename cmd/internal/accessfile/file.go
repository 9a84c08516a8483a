// Package accessfile reads and writes the YAML file of access rules.
//
// # Guarantees
//
//   - Parse reads the output of Format as the same policy.
//   - A list that is written empty is an error. It never means "no limit".
//
// # Non-guarantees
//
//   - The package neither evaluates permissions nor compares policies. The node does both.
package accessfile

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Kind names the file in its marker comments.
const Kind yamlfile.Kind = "access rules"

const partialComment = "# Only what touches the repositories of who printed it. Applied by an admin of more, it removes the rest."

const delegatedComment = "# Applying this file keeps the entries that project admins add after revision "

// File is a parsed file of access rules.
type File struct {
	Policy *metav1.Policy
	// Sections names the sections in the file, including those that are empty lists.
	Sections []string
	// Ragged is the number of the last line if that line has no final newline, as in a truncated file. Otherwise it is 0.
	Ragged int
	// Partial reports that the file was printed for a user who can see only part of the rules. Format marks such a file
	// with a comment.
	Partial bool
	// DelegatedRevision is the revision up to which the file's author has seen the entries of project admins, or 0.
	DelegatedRevision uint64
}

// entryKey is a key of an entry and a pointer to its value: a *string, *[]string or *[]*metav1.Trust. The value is nil for a
// key that another package parses.
type entryKey struct {
	key   string
	value any
}

func ruleFields(r *metav1.Rule) []entryKey {
	return []entryKey{{"name", &r.Name}, {"who", &r.Who}, {"role", &r.Role}, {"repositories", &r.Repositories}, {"tags", &r.Tags}}
}

func protectionFields(p *metav1.Protection) []entryKey {
	return []entryKey{
		{"name", &p.Name}, {"repositories", &p.Repositories}, {"tags", &p.Tags}, {"except_tags", &p.ExceptTags},
		{"move", &p.Move}, {"delete", &p.Delete},
	}
}

func robotFields(r *metav1.Robot) []entryKey {
	return []entryKey{{"name", &r.Name}, {"description", &r.Description}, {"from", &r.From}, {"trust", &r.Trust}}
}

// Parse parses body. path is used only in messages. The error is a *config.Error with the line of each problem.
func Parse(path string, body []byte) (*File, error) {
	p := &parser{
		File:   File{Policy: &metav1.Policy{}},
		Reader: Kind.Parse(path, body, expectedSections),
		lines:  map[string][]map[string]int{},
	}
	if p.Root != nil {
		p.Pairs("", p.Root, p.parseSection)
	}
	if p.Err() == nil {
		p.validate()
	}
	if err := p.Err(); err != nil {
		return nil, err
	}
	p.Ragged, p.Partial = p.OpenLine, bytes.Contains(p.Body, []byte(partialComment))
	if _, rest, found := bytes.Cut(p.Body, []byte(delegatedComment)); found {
		digits, _, _ := bytes.Cut(rest, []byte("."))
		if n, err := strconv.ParseUint(string(digits), 10, 64); err == nil {
			p.DelegatedRevision = n
		}
	}
	return &p.File, nil
}

type parser struct {
	File
	*yamlfile.Reader
	// lines has, for each entry of each section, the line of each key. The key "" has the line of the entry itself.
	lines map[string][]map[string]int
}

const expectedSections = "at least one of the sections groups, rules, protect and robots"

func (p *parser) parseSection(key, value *yaml.Node) {
	switch name := key.Value; {
	case strings.HasPrefix(name, "x-"): // extension keys can hold YAML anchors
		return
	case !slices.Contains([]string{policy.SectionGroups, policy.SectionRules, policy.SectionProtect, policy.SectionRobots}, name):
		p.Unexpected(key, "unknown key", expectedSections)
	case yamlfile.Null(value):
		p.Fail(key.Line, name, "is empty, so the file may be truncated. "+
			"Omit the section to keep its current entries, or write `%s: []` to remove them all", name)
	case value.Kind != yaml.ScalarNode && len(value.Content) == 0:
	case name == policy.SectionGroups:
		p.Pairs(name, value, p.parseGroup)
	case name == policy.SectionRules:
		p.Policy.Rules = parseEntries(p, name, value, ruleFields)
	case name == policy.SectionProtect:
		p.Policy.Protections = parseEntries(p, name, value, protectionFields)
	default:
		p.Policy.Robots = parseEntries(p, name, value, robotFields)
	}
	p.Sections = append(p.Sections, key.Value)
}

func (p *parser) parseGroup(key, value *yaml.Node) {
	p.Policy.Groups = append(p.Policy.Groups, ParseGroup(p.Reader, key, value))
	p.lines[policy.SectionGroups] = append(p.lines[policy.SectionGroups], map[string]int{"": key.Line})
}

func parseEntries[T any](p *parser, section string, n *yaml.Node, fieldsOf func(*T) []entryKey) (out []*T) {
	if n.Kind != yaml.SequenceNode {
		p.Unexpected(n, section, "a list whose entries begin with `- name:`")
		return nil
	}
	for _, item := range n.Content {
		entry := new(T)
		out, p.lines[section] = append(out, entry), append(p.lines[section], p.parseEntry(section, item, fieldsOf(entry)))
	}
	return out
}

// parseEntry sets fields from the mapping n. It returns the line of each key, and the line of n under the key "".
func (p *parser) parseEntry(section string, n *yaml.Node, fields []entryKey) map[string]int {
	lines := map[string]int{"": n.Line}
	p.Pairs(section, config.Resolve(n), func(key, value *yaml.Node) {
		lines[key.Value] = key.Line
		p.setField(section, fields, key, value)
	})
	return lines
}

func (p *parser) setField(section string, fields []entryKey, key, value *yaml.Node) {
	where := section + ": " + key.Value
	switch i := slices.IndexFunc(fields, func(f entryKey) bool { return f.key == key.Value }); {
	case i < 0:
		var keys []string
		for _, f := range fields {
			keys = append(keys, f.key)
		}
		p.UnknownKey(key, section+": unknown key", keys...)
	case key.Value == "description" && yamlfile.Null(value):
	default:
		switch into := fields[i].value.(type) {
		case *string:
			*into = p.Text(where, value)
		case *[]string:
			*into = p.nonEmptyList(where, key, value)
		case *[]*metav1.Trust:
			*into = p.parseTrusts(where, value)
		}
	}
}

// nonEmptyList parses a list that must not be empty.
func (p *parser) nonEmptyList(where string, key, value *yaml.Node) []string {
	switch {
	case !yamlfile.Null(value) && (value.Value != "" || len(value.Content) > 0):
		return p.List(where, value)
	case key.Value == "move" || key.Value == "delete":
		p.Fail(key.Line, where, "is empty, which is ambiguous: write nobody, list the allowed subjects, or omit the key")
	default:
		p.Fail(key.Line, where, "is empty, which is ambiguous: list at least one value")
	}
	return nil
}

// validate checks the policy and reports each problem with its line.
func (p *parser) validate() {
	if len(p.Sections) == 0 {
		p.Fail(0, "", "is empty, expected %s", expectedSections)
	}
	if n := proto.Size(p.Policy); n > policy.MaxPolicy {
		p.Fail(0, "", "the rules take %d bytes, but the limit is %d: combine rules by using groups and patterns", n, policy.MaxPolicy)
		return
	}
	for _, fault := range policy.Check(p.Policy) {
		key := field.Of(fault.Err).Field
		lines, text := p.lines[fault.Section][fault.Index], fault.Error()
		if strings.Contains(text, `\u00a0`) { // in a quoted value of the file
			text += ` (\u00a0 is a no-break space, which is common in text copied from web pages)`
		}
		p.Fail(cmp.Or(lines[key], lines[""]), "", "%s", text)
	}
}
