package access

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	utf16 "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Bounds of a file: its bytes, the keys and values that it comes to with its aliases followed, and the faults that are told.
const (
	fileBound    = 8 << 20
	valueBound   = 1 << 20
	problemBound = 20
)

// YAML has no end of its own, so a file that is cut between two lines looks whole. One that has the first of these comments
// must have the second.
const (
	beginMark = "# begin of access rules"
	endMark   = "# end of access rules"
)

const partialMark = "# Only what touches the repositories of who printed it. Applied by an admin of more, it removes the rest."

// File is what a file of rules says.
type File struct {
	Policy *metav1.Policy
	// Sections are those that it has, also as empty lists.
	Sections []string
	// Ragged is the number of its last line if that has no end, as in a file that was cut; else 0.
	Ragged int
	// Partial says that it was printed by somebody who sees only a part of the rules.
	Partial bool
}

// field is a key of an entry, with the place of its value: one of text and list.
type field struct {
	key  string
	text *string
	list *[]string
}

func ruleFields(r *metav1.Rule) []field {
	return []field{{"name", &r.Name, nil}, {"who", nil, &r.Who}, {"role", &r.Role, nil}, {"repositories", nil, &r.Repositories}, {"tags", nil, &r.Tags}}
}

func protectionFields(p *metav1.Protection) []field {
	return []field{{"name", &p.Name, nil}, {"repositories", nil, &p.Repositories}, {"tags", nil, &p.Tags}, {"move", nil, &p.Move}, {"delete", nil, &p.Delete}}
}

func robotFields(r *metav1.Robot) []field {
	return []field{{"name", &r.Name, nil}, {"description", &r.Description, nil}, {"from", nil, &r.From}}
}

// Parse reads the file that messages call path. The error is a *config.Error, with the line of each fault.
func Parse(path string, body []byte) (*File, error) {
	r := &reader{File: File{Policy: &metav1.Policy{}}, path: path, lines: map[string][]map[string]int{}}
	if root := r.document(body); root != nil {
		r.pairs("", root, r.section)
	}
	if len(r.problems) == 0 {
		r.check()
	}
	if len(r.problems) > 0 {
		return nil, &config.Error{Problems: r.problems}
	}
	return &r.File, nil
}

type reader struct {
	File
	path     string
	problems []config.Problem
	// lines has, for each entry of a section, the line of each key, and under "" its own.
	lines map[string][]map[string]int
}

func (r *reader) fail(line int, key, format string, args ...any) {
	if len(r.problems) < problemBound {
		r.problems = append(r.problems, config.ProblemAt(r.path, line, key, fmt.Sprintf(format, args...)))
	}
}

const anySection = "one of the sections groups, rules, protect and robots"

// document answers the root of a file that is whole and within its bounds, else nil.
func (r *reader) document(body []byte) *yaml.Node {
	if len(body) > fileBound {
		r.fail(0, "", "is longer than %d MiB", fileBound>>20)
		return nil
	}
	body, _, err := transform.Bytes(utf16.BOMOverride(transform.Nop), body)
	if err != nil {
		r.fail(0, "", "%v", err)
		return nil
	}
	root, problem := config.Document(r.path, body, anySection)
	last := 1 + bytes.Count(body, []byte("\n"))
	switch {
	case problem != nil:
		r.problems = append(r.problems, *problem)
	case bytes.HasPrefix(body, []byte(beginMark)) && !bytes.Contains(body, []byte(endMark)):
		r.fail(last, "", "is cut: it begins with %q, and %q is missing", beginMark, endMark)
	case weigh(root, map[*yaml.Node]int{}) > valueBound:
		r.fail(0, "", "has an alias of itself, or is far more than a cluster keeps once its aliases are followed")
	default:
		tail := body[bytes.LastIndexAny(body, "\r\n")+1:]
		if len(tail) > 0 && string(tail) != endMark && root.Style != yaml.FlowStyle {
			r.Ragged = last
		}
		r.Partial = bytes.Contains(body, []byte(partialMark))
		r.bareTags(body)
		return root
	}
	return nil
}

var bareTag = regexp.MustCompile(`!(\s)`)

// bareTags refuses `! v*`. The library drops a lone ! without a trace, so a copy is read in which each has a name; in comments
// and texts that makes no tag.
func (r *reader) bareTags(body []byte) {
	var visit func(*yaml.Node)
	visit = func(n *yaml.Node) {
		if n.Tag == "!bare" {
			r.fail(n.Line, "", tagged, "!")
		}
		for _, child := range n.Content {
			visit(child)
		}
	}
	if root := new(yaml.Node); bareTag.Match(body) && yaml.Unmarshal(bareTag.ReplaceAll(body, []byte("!bare$1")), root) == nil {
		visit(root)
	}
}

// weigh counts the values below a node with its aliases followed, long ones as several. Beyond valueBound it counts no further.
func weigh(n *yaml.Node, anchors map[*yaml.Node]int) int {
	n = config.Resolve(n)
	if known, ok := anchors[n]; ok {
		return known
	}
	sum := 1 + len(n.Value)/16
	if n.Anchor != "" {
		anchors[n] = valueBound + 1 // for an alias inside it
		defer func() { anchors[n] = sum }()
	}
	for _, child := range n.Content {
		sum = min(sum+weigh(child, anchors), valueBound+1)
	}
	return sum
}

// pairs calls each with the keys and values of a mapping.
func (r *reader) pairs(where string, n *yaml.Node, each func(key, value *yaml.Node)) {
	if r.mapping(where, n) {
		for pair := range slices.Chunk(config.Entries(n), 2) {
			each(config.Resolve(pair[0]), config.Resolve(pair[1]))
		}
	}
}

// mapping says whether a node is one with each name once, and so is all that it merges: what a merge passes over may be a limit.
func (r *reader) mapping(where string, n *yaml.Node) bool {
	if n.Kind != yaml.MappingNode {
		r.unexpected(n, where, "keys with their values")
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
			r.unexpected(key, where, "a name")
		case first[key.Value] != 0:
			r.fail(key.Line, where, "%.80q is there twice, first in line %d", key.Value, first[key.Value])
		case key.ShortTag() != "!!merge", !slices.ContainsFunc(from, func(m *yaml.Node) bool { return !r.mapping("<<", config.Resolve(m)) }):
			first[key.Value] = key.Line
			continue
		}
		return false
	}
	return true
}

func (r *reader) unexpected(n *yaml.Node, where, want string) {
	got := fmt.Sprintf("%.80q", n.Value)
	switch {
	case strings.ContainsRune(n.Value, '\u00a0'):
		got += " with a no-break space, as text from web pages has"
	case n.Kind == yaml.MappingNode:
		got = "a key with a value"
	case n.Kind == yaml.SequenceNode:
		got = "a list"
	case null(n):
		got = "nothing"
	}
	r.fail(n.Line, where, "got %s, expected %s", got, want)
}

func null(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

func (r *reader) section(key, value *yaml.Node) {
	switch name := key.Value; {
	case strings.HasPrefix(name, "x-"): // a place for anchors
		return
	case !slices.Contains([]string{policy.SectionGroups, policy.SectionRules, policy.SectionProtect, policy.SectionRobots}, name):
		r.unexpected(key, "unknown key", anySection)
	case null(value):
		r.fail(key.Line, name, "is empty: is the file cut? Leave the section out to keep what the cluster has, or write `%s: []` to remove it all", name)
	case value.Kind != yaml.ScalarNode && len(value.Content) == 0:
	case name == policy.SectionGroups:
		r.pairs(name, value, r.group)
	case name == policy.SectionRules:
		r.Policy.Rules = entries(r, name, value, ruleFields)
	case name == policy.SectionProtect:
		r.Policy.Protections = entries(r, name, value, protectionFields)
	default:
		r.Policy.Robots = entries(r, name, value, robotFields)
	}
	r.Sections = append(r.Sections, key.Value)
}

func (r *reader) group(key, value *yaml.Node) {
	where := fmt.Sprintf("%s: %.80q", policy.SectionGroups, key.Value)
	if null(value) {
		r.fail(key.Line, where, "is empty: is the file cut? Write [] for a group without members")
		return
	}
	r.Policy.Groups = append(r.Policy.Groups, &metav1.Group{Name: key.Value, Members: r.list(where, value)})
	r.lines[policy.SectionGroups] = append(r.lines[policy.SectionGroups], map[string]int{"": key.Line})
}

func entries[T any](r *reader, section string, n *yaml.Node, fieldsOf func(*T) []field) (out []*T) {
	if n.Kind != yaml.SequenceNode {
		r.unexpected(n, section, "a list whose entries begin with `- name:`")
		return nil
	}
	for _, item := range n.Content {
		entry, lines := new(T), map[string]int{"": item.Line}
		r.pairs(section, config.Resolve(item), func(key, value *yaml.Node) {
			lines[key.Value] = key.Line
			r.set(section, fieldsOf(entry), key, value)
		})
		out, r.lines[section] = append(out, entry), append(r.lines[section], lines)
	}
	return out
}

func (r *reader) set(section string, fields []field, key, value *yaml.Node) {
	where := section + ": " + key.Value
	switch i := slices.IndexFunc(fields, func(f field) bool { return f.key == key.Value }); {
	case i < 0:
		var keys []string
		for _, f := range fields {
			keys = append(keys, f.key)
		}
		r.unexpected(key, section+": unknown key", "one of "+cell(keys...))
	case key.Value == "description" && null(value):
	case fields[i].text != nil:
		*fields[i].text = r.text(where, value)
	case !null(value) && (value.Value != "" || len(value.Content) > 0):
		*fields[i].list = r.list(where, value)
	case key.Value == "move" || key.Value == "delete":
		r.fail(key.Line, where, "is empty, which could mean anybody or nobody: write nobody, name who may, or leave the key out")
	default:
		r.fail(key.Line, where, "is empty, which could mean all or none: name at least one")
	}
}

const tagged = "got %.80q: YAML keeps ! for itself, and no pattern excludes"

// text is a value as it was written: 1.10 is not the number 1.1.
func (r *reader) text(where string, n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		r.unexpected(n, where, "a word, without a space after its colon")
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str":
		r.fail(n.Line, where, tagged, n.Tag)
	case n.Kind != yaml.ScalarNode, null(n):
		r.unexpected(n, where, "a word")
	}
	return n.Value
}

// list takes one value for a list of one.
func (r *reader) list(where string, n *yaml.Node) (out []string) {
	if n.Kind != yaml.SequenceNode {
		if n.Style == 0 && strings.Contains(n.Value, ",") {
			r.unexpected(n, where, "one word, or a list in brackets: [a, b]")
		}
		return []string{r.text(where, n)}
	}
	if n.ShortTag() != "!!seq" {
		r.fail(n.Line, where, tagged, n.Tag)
	}
	for _, item := range n.Content {
		out = append(out, r.text(where, config.Resolve(item)))
	}
	return out
}

// check gives the faults that package policy finds their lines. Those of a field begin with its key.
func (r *reader) check() {
	if len(r.Sections) == 0 {
		r.fail(0, "", "is empty, expected %s", anySection)
	}
	if n := proto.Size(r.Policy); n > policy.MaxPolicy {
		r.fail(0, "", "its rules take %d bytes, and a cluster keeps %d: join rules with groups and patterns", n, policy.MaxPolicy)
		return
	}
	for _, fault := range policy.Check(r.Policy) {
		key, _, _ := strings.Cut(fault.Err.Error(), ":")
		lines, text := r.lines[fault.Section][fault.Index], fault.Error()
		if strings.Contains(text, `\u00a0`) {
			text += ` (\u00a0 is a no-break space, as text from web pages has)`
		}
		r.fail(cmp.Or(lines[key], lines[""]), "", "%s", text)
	}
}
