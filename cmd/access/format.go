package access

import (
	"bytes"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lineBound is how long the words of a list may be together, in bytes, and still stand in one line.
const lineBound = 90

// Format writes a policy as a file. It has all sections, so that applying it also removes what came later. One that is
// partial says so at its top.
func Format(p *metav1.Policy, partial bool) ([]byte, error) {
	groups := &yaml.Node{Kind: yaml.MappingNode}
	for _, g := range p.GetGroups() {
		groups.Content = append(groups.Content, word(g.GetName()), words(g.GetMembers()))
	}
	out := bytes.NewBufferString(beginMark + "\n")
	if partial {
		say(out, partialMark)
	}
	enc := yaml.NewEncoder(out)
	enc.SetIndent(2)
	err := enc.Encode(&yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{
		word(policy.SectionGroups), groups,
		word(policy.SectionRules), section(p.GetRules(), ruleFields),
		word(policy.SectionProtect), section(p.GetProtections(), protectionFields),
		word(policy.SectionRobots), section(p.GetRobots(), robotFields),
	}})
	if err := errors.Join(err, enc.Close()); err != nil {
		return nil, fmt.Errorf("write the rules as YAML: %w", err)
	}
	return append(out.Bytes(), endMark+"\n"...), nil
}

func section[T any](entries []*T, fieldsOf func(*T) []field) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, e := range entries {
		entry := &yaml.Node{Kind: yaml.MappingNode}
		for _, f := range fieldsOf(e) {
			switch {
			case f.text != nil && *f.text != "":
				entry.Content = append(entry.Content, word(f.key), word(*f.text))
			case f.list != nil && len(*f.list) > 0:
				entry.Content = append(entry.Content, word(f.key), words(*f.list))
			}
		}
		list.Content = append(list.Content, entry)
	}
	return list
}

func word(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if s == "<<" { // the library would leave it bare, and read it as a merge
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

func words(list []string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if len(cell(list...)) <= lineBound {
		n.Style = yaml.FlowStyle
	}
	for _, s := range list {
		n.Content = append(n.Content, word(s))
	}
	return n
}
