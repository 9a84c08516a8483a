package accessfile

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file parses and formats single entries, for files that also contain other objects. The parsers check only syntax,
// and record problems in r.

// ParseGroup parses a key of the section groups and its value.
func ParseGroup(r *yamlfile.Reader, key, value *yaml.Node) *metav1.Group {
	where := fmt.Sprintf("%s: %.80q", policy.SectionGroups, key.Value)
	if yamlfile.Null(value) {
		r.Fail(key.Line, where, "is empty, so the file may be truncated. Write [] for a group without members")
		return &metav1.Group{Name: key.Value}
	}
	return &metav1.Group{Name: key.Value, Members: r.List(where, value)}
}

// ParseRule parses an entry of the section rules.
func ParseRule(r *yamlfile.Reader, n *yaml.Node) *metav1.Rule {
	return parseOne(r, policy.SectionRules, n, ruleFields, nil)
}

// ParseProtection parses an entry of the section protect, or of another section with the same keys.
// It skips the keys in extra, which the caller parses.
func ParseProtection(r *yamlfile.Reader, section string, n *yaml.Node, extra ...string) *metav1.Protection {
	return parseOne(r, section, n, protectionFields, extra)
}

// ParseRobot parses an entry of the section robots. It skips the keys in extra, which the caller parses.
func ParseRobot(r *yamlfile.Reader, n *yaml.Node, extra ...string) *metav1.Robot {
	return parseOne(r, policy.SectionRobots, n, robotFields, extra)
}

func parseOne[T any](r *yamlfile.Reader, section string, n *yaml.Node, fieldsOf func(*T) []entryKey, extra []string) *T {
	entry := new(T)
	fields := fieldsOf(entry)
	for _, key := range extra {
		fields = append(fields, entryKey{key: key})
	}
	(&parser{Reader: r}).parseEntry(section, n, fields)
	return entry
}

// FormatRule returns the entry that ParseRule reads as rule.
func FormatRule(rule *metav1.Rule) *yaml.Node { return formatEntry(ruleFields(rule)) }

// FormatProtection returns the entry that ParseProtection reads as p.
func FormatProtection(p *metav1.Protection) *yaml.Node { return formatEntry(protectionFields(p)) }

// FormatRobot returns the entry that ParseRobot reads as robot.
func FormatRobot(robot *metav1.Robot) *yaml.Node { return formatEntry(robotFields(robot)) }
