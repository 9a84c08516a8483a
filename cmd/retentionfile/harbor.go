package retentionfile

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Harbor's rules only retain, and Harbor deletes everything else in the repositories that they match. Rule N is therefore
// converted to two rules: harbor.PROJECT.N keeps tags, and harbor.PROJECT.rest-N deletes all tags in the same
// repositories. Keep rules override delete rules.

// maxDays keeps ages within the range of time.Duration. A longer age becomes "keep always".
const maxDays = 36500

var importedName = regexp.MustCompile(`^harbor\.(.+)\.(rest-)?\d+$`)

func isHarbor(root *yaml.Node) bool {
	for pair := range slices.Chunk(root.Content, 2) {
		if root.Kind == yaml.MappingNode && pair[0].Value == "algorithm" {
			return true
		}
	}
	return false
}

// Onto returns the policy that results from applying the file to the current policy, and all warnings. A Harbor policy
// replaces only the rules previously imported for its project. Its schedule is used only if maySchedule is true, no
// schedule is set, and there are no other rules that the schedule would start.
func (f *File) Onto(current *metav1.RetentionPolicy, maySchedule bool) (*metav1.RetentionPolicy, []string) {
	if f.Project == "" {
		return f.Policy, f.Warnings
	}
	others := slices.DeleteFunc(slices.Clone(current.GetRules()), func(r *metav1.RetentionRule) bool {
		m := importedName.FindStringSubmatch(r.GetName())
		return m != nil && m[1] == f.Project
	})
	next := &metav1.RetentionPolicy{
		Schedule:     current.GetSchedule(),
		ApproveAbove: current.GetApproveAbove(),
		Rules:        slices.Concat(others, f.Policy.GetRules()),
	}
	if maySchedule && len(others) == 0 {
		next.Schedule = cmp.Or(current.GetSchedule(), f.Policy.GetSchedule())
	}
	warnings := slices.Clone(f.Warnings)
	if next.GetSchedule() != f.Policy.GetSchedule() {
		warnings = append(warnings, fmt.Sprintf("all rules share one schedule, which is unchanged (%s); Harbor's schedule is ignored (%s)",
			cmp.Or(next.GetSchedule(), "none"), cmp.Or(f.Policy.GetSchedule(), "none")))
	}
	for _, r := range others {
		coversProject := func(p string) bool { return p == policy.Everything || strings.HasPrefix(p, f.Project+"/") }
		if r.DeleteAfter != nil && slices.ContainsFunc(r.GetRepositories(), coversProject) {
			warnings = append(warnings, fmt.Sprintf("rule %s is kept, and may delete tags in %s that Harbor keeps", r.GetName(), f.Project))
		}
	}
	return next, warnings
}

// object parses a JSON object, treating null values as omitted.
func (r *reader) object(where string, n *yaml.Node, known ...string) yamlfile.Section {
	if n == nil {
		return nil
	}
	s := r.Section(where, n, known...)
	maps.DeleteFunc(s, func(_ string, value *yaml.Node) bool { return yamlfile.Null(value) })
	return s
}

// oneOf returns the value of a required key of the object n. The value must be one of words.
func (r *reader) oneOf(n *yaml.Node, s yamlfile.Section, key string, words ...string) string {
	got := r.Word(s, key)
	if !slices.Contains(words, got) {
		r.Fail(cmp.Or(s[key], n).Line, key, "got %.80q, expected %s", got, strings.Join(words, " or "))
	}
	return got
}

func (r *reader) harbor() {
	if strings.Contains(r.Project, "/") || policy.CheckPattern(r.Project+"/**") != nil {
		r.Fail(0, "--project", "got %.80q, expected a project name (the part of a repository name before the first slash)", r.Project)
		return
	}
	top := r.object("", r.Root, "id", "algorithm", "rules", "trigger", "scope")
	r.oneOf(r.Root, top, "algorithm", "or")
	system := r.Word(r.object("scope", top["scope"], "level", "ref"), "level") == "system"
	for i, n := range r.Items(top, "rules") {
		r.harborRule(i+1, n, system)
	}
	r.trigger(top["trigger"])
	r.warnOfDifferences()
}

func (r *reader) harborRule(number int, n *yaml.Node, system bool) {
	s := r.object("rules", n, "id", "priority", "disabled", "action", "template", "params", "tag_selectors", "scope_selectors")
	if s["disabled"] != nil && r.oneOf(n, s, "disabled", "true", "false") == "true" {
		r.warn("Harbor's rule %d is disabled and was skipped: it keeps no tags", number)
		return
	}
	r.oneOf(n, s, "action", "retain")
	scope := r.object("scope_selectors", s["scope_selectors"], "repository", "project")
	if system && !r.namesProject(scope) {
		r.warn("Harbor's rule %d applies to other projects and was skipped", number)
		return
	}
	rest := &metav1.RetentionRule{
		Name:        fmt.Sprintf("harbor.%s.rest-%d", r.Project, number),
		Tags:        []string{"*"},
		DeleteAfter: new(int64(0)),
	}
	rest.Repositories, rest.ExceptRepositories = r.repositories(scope)
	keep := &metav1.RetentionRule{
		Name:               fmt.Sprintf("harbor.%s.%d", r.Project, number),
		Repositories:       rest.GetRepositories(),
		ExceptRepositories: rest.GetExceptRepositories(),
	}
	keep.Tags, keep.ExceptTags = r.tags(n, s)
	if r.template(n, s, keep) {
		r.add(n, keep)
	} else {
		r.warn("Harbor's rule %d retains nothing: all tags in its repositories are deleted unless another rule keeps them", number)
	}
	if !slices.ContainsFunc(r.Policy.GetRules(), func(o *metav1.RetentionRule) bool {
		return o.DeleteAfter != nil &&
			slices.Equal(o.GetRepositories(), rest.GetRepositories()) &&
			slices.Equal(o.GetExceptRepositories(), rest.GetExceptRepositories())
	}) {
		r.add(n, rest)
	}
}

// template sets the keep conditions from a Harbor rule's template, and reports whether the rule keeps anything.
func (r *reader) template(n *yaml.Node, s yamlfile.Section, keep *metav1.RetentionRule) bool {
	counting := []string{"latestPushedK", "latestPulledN", "latestActiveK", "nDaysSinceLastPush", "nDaysSinceLastPull", "lastXDays"}
	name := r.oneOf(n, s, "template", append(counting, "always", "nothing")...)
	keep.KeepAlways = name == "always"
	if !slices.Contains(counting, name) {
		return keep.GetKeepAlways()
	}
	params := r.object("params", s["params"], counting...)
	if params[name] == nil {
		r.Fail(n.Line, "params", "has no %s", name)
	}
	count := r.number(params, name, 0)
	switch {
	case name == "latestPushedK":
		keep.KeepNewest, keep.CountImages = count, true
	case name == "latestPulledN", name == "latestActiveK": // last_pulled keeps every image that either template keeps
		keep.KeepLastPulled, keep.CountImages = count, true
	case count > maxDays:
		keep.KeepAlways = true
	case name == "nDaysSinceLastPull":
		keep.KeepPulled = int64(count) * units.Day
	default:
		keep.KeepPushed = int64(count) * units.Day
	}
	return count > 0
}

// trigger converts Harbor's cron expression, which starts with a seconds field.
func (r *reader) trigger(n *yaml.Node) {
	trigger := r.object("trigger", n, "kind", "settings", "references")
	settings := r.object("settings", trigger["settings"], "cron", "next_scheduled_time")
	cron := strings.Fields(strings.ReplaceAll(r.Word(settings, "cron"), "?", "*"))
	if len(cron) == 0 {
		return
	}
	r.oneOf(n, trigger, "kind", "Schedule")
	if second, err := strconv.ParseUint(cron[0], 10, 8); len(cron) != 6 || err != nil || second > 59 {
		r.Unexpected(settings["cron"], "cron", "six fields, the first of which is a single second")
		return
	}
	r.schedule(settings["cron"], "CRON_TZ=UTC "+strings.Join(cron[1:], " "))
}

// warnOfDifferences adds a warning for each way in which the converted rules differ from Harbor's behaviour.
func (r *reader) warnOfDifferences() {
	warnIf := func(applies func(*metav1.RetentionRule) bool, text string) {
		if slices.ContainsFunc(r.Policy.GetRules(), applies) {
			r.warn("%s", text)
		}
	}
	deletes := func(k *metav1.RetentionRule) bool { return k.DeleteAfter != nil }
	warnIf(func(k *metav1.RetentionRule) bool {
		return !slices.Contains(k.GetTags(), "*") || len(k.GetExceptTags()) > 0 || k.GetKeepPushed() > 0 || k.GetKeepPulled() > 0
	}, "may delete more than Harbor: in Harbor, one retained tag keeps all tags of its image; "+
		"Pontoon keeps the image, but deletes tags that no rule keeps")
	warnIf((*metav1.RetentionRule).GetCountImages,
		"may delete different images than Harbor: "+
			"Pontoon dates an image by its newest tag, and orders images copied from other registries by their build date")
	warnIf(retention.AsksPulls, "may delete different images than Harbor: only pulls from Pontoon are counted, and a push counts as a pull")
	warnIf(deletes,
		"Harbor's immutable tags are not in this file, and are deleted like other tags unless a tag protection has `delete: nobody`")
	warnIf(deletes,
		"these rules do not apply to untagged images, regardless of Harbor's policy: use delete_replaced or the gc.untagged setting")
}
