package accessfile

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Format formats a policy as a file. The file has all sections, so applying it also removes entries that were added
// later. If partial is set, the file starts with a comment that says so.
func Format(p *metav1.Policy, partial bool) ([]byte, error) { return FormatAt(p, partial, 0) }

// FormatAt is like Format, and records File.DelegatedRevision in a comment unless it is 0.
func FormatAt(p *metav1.Policy, partial bool, delegatedRevision uint64) ([]byte, error) {
	groups := &yaml.Node{Kind: yaml.MappingNode}
	for _, g := range p.GetGroups() {
		groups.Content = append(groups.Content, yamlfile.Word(g.GetName()), yamlfile.Words(g.GetMembers()))
	}
	comment := ""
	if partial {
		comment = partialComment + "\n"
	}
	if delegatedRevision > 0 {
		comment += fmt.Sprintf("%s%d.\n", delegatedComment, delegatedRevision)
	}
	return Kind.Format(comment, &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{
		yamlfile.Word(policy.SectionGroups), groups,
		yamlfile.Word(policy.SectionRules), formatSection(p.GetRules(), ruleFields),
		yamlfile.Word(policy.SectionProtect), formatSection(p.GetProtections(), protectionFields),
		yamlfile.Word(policy.SectionRobots), formatSection(p.GetRobots(), robotFields),
	}})
}

func formatSection[T any](entries []*T, fieldsOf func(*T) []entryKey) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, e := range entries {
		list.Content = append(list.Content, formatEntry(fieldsOf(e)))
	}
	return list
}

func formatEntry(fields []entryKey) *yaml.Node {
	entry := &yaml.Node{Kind: yaml.MappingNode}
	for _, f := range fields {
		var value *yaml.Node
		switch from := f.value.(type) {
		case *string:
			value = yamlfile.Word(*from)
		case *[]string:
			value = yamlfile.Words(*from)
		case *[]*metav1.Trust:
			value = formatTrusts(*from)
		}
		if value.Value != "" || len(value.Content) > 0 {
			entry.Content = append(entry.Content, yamlfile.Word(f.key), value)
		}
	}
	return entry
}
