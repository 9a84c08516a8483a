// Package retentionfile reads and writes retention rules as YAML, and converts Harbor's retention policies.
//
// # Guarantees
//
//   - An empty or omitted value never makes a rule delete anything.
//   - Parse reads the output of Format as equivalent rules.
//   - Where Harbor would behave differently, the conversion fails or produces a warning.
//
// # Non-guarantees
//
//   - The package does not contact a node.
package retentionfile

import (
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Kind names the file in its marker comments.
const Kind yamlfile.Kind = "retention rules"

// File is a parsed retention file.
type File struct {
	Policy *metav1.RetentionPolicy
	// Project is the project of a Harbor policy. It is empty for a file in Pontoon's format.
	Project string
	// Ragged is the number of the last line if it lacks a newline, which suggests truncation. Otherwise it is 0.
	Ragged   int
	Warnings []string
}

type reader struct {
	File
	*yamlfile.Reader
}

// Parse parses body, using path in messages. If project is set, body must be that project's Harbor policy. The error is a
// *config.Error with the line of each problem.
func Parse(path string, body []byte, project string) (*File, error) {
	return parse(path, body, project, false)
}

// ParseAny is like Parse, but also accepts Pontoon's format if project is set.
func ParseAny(path string, body []byte, project string) (*File, error) {
	return parse(path, body, project, true)
}

func parse(path string, body []byte, project string, anyFormat bool) (*File, error) {
	r := &reader{File{Policy: &metav1.RetentionPolicy{}, Project: project}, Kind.Parse(path, body, "the key rules")}
	switch {
	case r.Root == nil:
	case isHarbor(r.Root) && project == "":
		r.Fail(0, "", "is a Harbor policy, which does not include its project name: add --project NAME")
	case isHarbor(r.Root):
		r.harbor()
	case project != "" && !anyFormat:
		r.Fail(0, "", "is not a Harbor policy (it has no algorithm key), so --project does not apply")
	default:
		r.Project = ""
		r.policy()
	}
	if err := r.Err(); err != nil {
		return nil, err
	}
	r.Ragged = r.OpenLine
	return &r.File, nil
}

func (r *reader) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *reader) policy() {
	top := r.Section("", r.Root, "schedule", "approve_above", "rules")
	if top["rules"] == nil && r.Err() == nil {
		r.Fail(0, "", "has no rules key, so it may be truncated. Write `rules: []` to remove all rules")
	}
	r.settings(top)
	first := map[string]int{}
	for _, n := range r.Items(top, "rules") {
		rule := r.rule(n)
		if line := first[retention.FullName(rule)]; line > 0 && rule.GetName() != "" {
			r.Fail(n.Line, "name", "%.80q is a duplicate, first used in line %d", rule.GetName(), line)
		}
		first[retention.FullName(rule)] = n.Line
		r.add(n, rule)
	}
}

// settings parses the keys that apply to all rules.
func (r *reader) settings(top yamlfile.Section) {
	if n := top["schedule"]; n != nil {
		r.schedule(n, r.Text("schedule", n))
	}
	if n := top["approve_above"]; n != nil {
		digits, ok := strings.CutSuffix(n.Value, "%")
		percent, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 32)
		r.Policy.ApproveAbove = int32(percent)
		if !ok || err != nil || percent < 1 || percent > 100 {
			r.Unexpected(n, "approve_above", "1% to 100%")
		}
	}
}

func (r *reader) schedule(n *yaml.Node, text string) {
	if _, err := schedule.Parse(text); err != nil {
		r.Unexpected(n, "schedule", fmt.Sprintf(`one such as "0 3 * * *" or "@daily" (%v)`, err))
	}
	r.Policy.Schedule = text
}

// add appends a rule. It reports an invalid rule only if there is no earlier error, to avoid duplicates.
func (r *reader) add(n *yaml.Node, rule *metav1.RetentionRule) {
	if err := retention.Check(rule); err != nil && r.Err() == nil {
		r.Fail(n.Line, "", "rule %.100q: %v", rule.GetName(), err)
	}
	r.Policy.Rules = append(r.Policy.Rules, rule)
}

// rule parses a rule. It skips the keys in extra.
func (r *reader) rule(n *yaml.Node, extra ...string) *metav1.RetentionRule {
	knownKeys := []string{"name", "repositories", "except_repositories", "tags", "except_tags", "keep", "delete", "delete_replaced"}
	s := r.Section("rules", n, append(knownKeys, extra...)...)
	rule := &metav1.RetentionRule{
		Name:               r.Word(s, "name"),
		Repositories:       r.Patterns(s, "repositories", policy.CheckPattern),
		ExceptRepositories: r.Patterns(s, "except_repositories", policy.CheckPattern),
		Tags:               r.Patterns(s, "tags", policy.CheckTagPattern),
		ExceptTags:         r.Patterns(s, "except_tags", policy.CheckTagPattern),
	}
	if s["keep"] != nil {
		r.keep(s["keep"], rule)
	}
	if s["delete"] != nil {
		rule.DeleteAfter = new(r.age(r.wordOrSection("delete", s["delete"], "now", "{after: 90d}", "after"), "after"))
	}
	if s["delete_replaced"] != nil {
		rule.DeleteReplaced = new(r.age(r.wordOrSection("delete_replaced", s["delete_replaced"], "now", "{after: 7d}", "after"), "after"))
	}
	return rule
}

// wordOrSection parses a value that is either word, for which it returns nil, or a mapping with at least one of the keys.
func (r *reader) wordOrSection(where string, n *yaml.Node, word, example string, keys ...string) (s yamlfile.Section) {
	if n.Kind == yaml.MappingNode && len(config.Entries(n)) > 0 {
		return r.Section(where, n, keys...)
	}
	if n.Value != word || r.Text(where, n) != word {
		r.Fail(n.Line, where, "expected %s, or a value such as %s", word, example)
	}
	return nil
}

func (r *reader) keep(n *yaml.Node, rule *metav1.RetentionRule) {
	s := r.wordOrSection("keep", n, "always", "{newest: 10, pulled: 30d}", "newest", "last_pulled", "pushed", "pulled", "count")
	rule.KeepAlways = s == nil
	rule.KeepNewest, rule.KeepLastPulled = r.number(s, "newest", 1), r.number(s, "last_pulled", 1)
	rule.KeepPushed, rule.KeepPulled = r.age(s, "pushed"), r.age(s, "pulled")
	switch count := s["count"]; {
	case count == nil:
	case count.Value != "tags" && count.Value != "images":
		r.Unexpected(count, "count", "tags or images; set the number with newest or last_pulled")
	case s["newest"] == nil && s["last_pulled"] == nil:
		r.Fail(count.Line, "count", "needs newest or last_pulled")
	default:
		rule.CountImages = count.Value == "images"
	}
}

func (r *reader) number(s yamlfile.Section, key string, minimum int64) int32 {
	if s[key] == nil {
		return 0
	}
	n, err := strconv.ParseInt(s[key].Value, 10, 32)
	if err != nil || n < minimum {
		r.Unexpected(s[key], key, fmt.Sprintf("a whole number of at least %d", minimum))
	}
	return int32(n)
}

func (r *reader) age(s yamlfile.Section, key string) int64 {
	n := s[key]
	if n == nil {
		return 0
	}
	age, err := config.ParseDuration(n.Value)
	if err != nil || age <= 0 {
		r.Unexpected(n, key, "an age above zero, such as 90d or 12h")
	}
	if warning := units.MinutesWarning(n.Value); warning != "" {
		r.warn("line %d: %s", n.Line, warning)
	}
	return int64(age)
}
