package retentionfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Format encodes a policy as a YAML file.
func Format(p *metav1.RetentionPolicy) ([]byte, error) {
	top, rules := settingsOf(p), &yaml.Node{Kind: yaml.SequenceNode}
	for _, r := range p.GetRules() {
		rules.Content = append(rules.Content, fieldsOf(r).node(0))
	}
	top.add(true, "rules", rules)
	return Kind.Format("", top.node(0))
}

// fields holds alternating keys and values.
type fields []*yaml.Node

func (f *fields) add(given bool, key string, value *yaml.Node) {
	if given {
		*f = append(*f, yamlfile.Word(key), value)
	}
}

func (f fields) node(style yaml.Style) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Style: style, Content: f}
}

func settingsOf(p *metav1.RetentionPolicy) (f fields) {
	f.add(p.GetSchedule() != "", "schedule", yamlfile.Word(p.GetSchedule()))
	f.add(p.GetApproveAbove() != 0, "approve_above", yamlfile.Word(fmt.Sprintf("%d%%", p.GetApproveAbove())))
	return f
}

func fieldsOf(r *metav1.RetentionRule) (f fields) {
	list := func(key string, patterns []string) { f.add(len(patterns) > 0, key, yamlfile.Words(patterns)) }
	f.add(true, "name", yamlfile.Word(r.GetName()))
	list("repositories", r.GetRepositories())
	list("except_repositories", r.GetExceptRepositories())
	list("tags", r.GetTags())
	list("except_tags", r.GetExceptTags())
	var keep fields
	keep.add(r.GetKeepNewest() > 0, "newest", numberOf(r.GetKeepNewest()))
	keep.add(r.GetKeepLastPulled() > 0, "last_pulled", numberOf(r.GetKeepLastPulled()))
	keep.add(r.GetCountImages() && len(keep) > 0, "count", yamlfile.Word("images"))
	keep.add(r.GetKeepPushed() > 0, "pushed", yamlfile.Duration(r.GetKeepPushed()))
	keep.add(r.GetKeepPulled() > 0, "pulled", yamlfile.Duration(r.GetKeepPulled()))
	f.add(r.GetKeepAlways(), "keep", yamlfile.Word("always"))
	f.add(!r.GetKeepAlways() && len(keep) > 0, "keep", keep.node(yaml.FlowStyle))
	f.add(r != nil && r.DeleteAfter != nil && r.GetDeleteAfter() == 0, "delete", yamlfile.Word("now"))
	f.add(r.GetDeleteAfter() > 0, "delete", fields{yamlfile.Word("after"), yamlfile.Duration(r.GetDeleteAfter())}.node(yaml.FlowStyle))
	f.add(r != nil && r.DeleteReplaced != nil && r.GetDeleteReplaced() == 0, "delete_replaced", yamlfile.Word("now"))
	replaced := fields{yamlfile.Word("after"), yamlfile.Duration(r.GetDeleteReplaced())}.node(yaml.FlowStyle)
	f.add(r.GetDeleteReplaced() > 0, "delete_replaced", replaced)
	return f
}

func numberOf(n int32) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(n)} }

// Difference returns a readable diff of two policies, and reports whether to lacks any line that from has.
func Difference(from, to *metav1.RetentionPolicy) (text string, lacks bool) {
	var out strings.Builder
	compare := func(head string, before, after fields) {
		removed, added := before.without(after, "-"), after.without(before, "+")
		lacks = lacks || removed != ""
		if removed+added != "" {
			out.WriteString(head + "\n" + removed + added)
		}
	}
	compare("~ all projects", settingsOf(from), settingsOf(to))
	both, labels := map[string][2]*metav1.RetentionRule{}, retention.Labels(slices.Concat(from.GetRules(), to.GetRules()))
	for i, p := range []*metav1.RetentionPolicy{from, to} {
		for _, r := range p.GetRules() {
			pair := both[labels[retention.FullName(r)]]
			pair[i] = r
			both[labels[retention.FullName(r)]] = pair
		}
	}
	for _, name := range slices.Sorted(maps.Keys(both)) {
		before, after, sign := both[name][0], both[name][1], "~"
		if before == nil {
			sign = "+"
		} else if after == nil {
			sign = "-"
		}
		compare(sign+" rule "+name, fieldsOf(before)[2:], fieldsOf(after)[2:]) // skip the name
	}
	return out.String(), lacks
}

// without returns a diff line for each field that is missing or different in others.
func (f fields) without(others fields, sign string) (text string) {
	for _, line := range f.lines() {
		if !slices.Contains(others.lines(), line) {
			text += "    " + sign + " " + line + "\n"
		}
	}
	return text
}

func (f fields) lines() (out []string) {
	for pair := range slices.Chunk(f, 2) {
		var words []string
		for _, n := range pair[1].Content {
			words = append(words, n.Value)
		}
		if pair[1].Kind == yaml.MappingNode {
			words = []string{"{" + strings.Join(fields(pair[1].Content).lines(), ", ") + "}"}
		}
		out = append(out, pair[0].Value+": "+pair[1].Value+strings.Join(words, ", "))
	}
	return out
}
