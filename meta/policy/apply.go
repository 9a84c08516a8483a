package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// entry is a named item in a section of the policy.
type entry interface {
	proto.Message
	GetName() string
}

func byName[T entry](entries []T) map[string]T {
	out := make(map[string]T, len(entries))
	for _, e := range entries {
		out[e.GetName()] = e
	}
	return out
}

func sortedByName[T entry](entries map[string]T) []T {
	return slices.SortedFunc(maps.Values(entries), func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// Apply returns the policy that results from the caller's change. The result keeps the current policy's Revision and
// Applied fields and shares entries with it. Apply does not modify c. The error is a *DeniedError or a validation error.
//
// In each section that c lists, the entries that the caller administers are replaced. All other entries are kept, whether
// c repeats or omits them. An admin of a pattern therefore cannot grant anything outside it or weaken a protection set by
// an admin of a wider pattern.
func (r Rights) Apply(c *metav1.ApplyPolicy) (*metav1.Policy, error) {
	if err := cmp.Or(r.Judge(Access{Verb: Administer}, ""), CheckSize(c.GetPolicy())); err != nil {
		return nil, err
	}
	if errs := Check(c.GetPolicy()); len(errs) > 0 {
		return nil, errs[0]
	}
	old := r.rules.policy
	e := editor{
		Rights:        r,
		change:        proto.CloneOf(c),
		administered:  map[string][]string{},
		coveringCache: map[string]string{},
		next: &metav1.Policy{
			Groups:      old.GetGroups(),
			Rules:       old.GetRules(),
			Protections: old.GetProtections(),
			Revision:    old.GetRevision(),
			Applied:     old.GetApplied(),
		},
	}
	steps := []func() error{
		e.checkSections,
		e.collectAdministered,
		e.replaceGroups,
		e.replaceRules,
		e.replaceProtections,
		e.updateRobots,
		e.checkEmptyGroups,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return e.next, cmp.Or(CheckSize(e.next), r.rules.checkAnonymous(e.next))
}

// CheckSize returns an error if a policy has too many bytes, or too many patterns in one project.
func CheckSize(p *metav1.Policy) error {
	if n := proto.Size(p); n > MaxPolicy {
		err := fmt.Errorf("the rules have %d bytes, at most %d are accepted: combine rules with groups and patterns", n, MaxPolicy)
		return &FullError{error: err}
	}
	return cmp.Or(
		checkProjects("rules", p.GetRules(), maxRulePatterns, func(r *metav1.Rule) int { return len(r.GetTags()) }),
		checkProjects("protections", p.GetProtections(), maxProtectionPatterns, func(p *metav1.Protection) int {
			return len(p.GetTags()) + len(p.GetExceptTags())
		}))
}

// checkProjects limits the number of patterns per project, and thus the cost of evaluating one tag.
func checkProjects[T interface{ GetRepositories() []string }](section string, entries []T, limit int, tagPatterns func(T) int) error {
	var full []string
	patterns := map[string]int{}
	for _, e := range entries {
		for _, p := range e.GetRepositories() {
			patterns[project(p)]++
		}
		for _, name := range projects(e.GetRepositories()) {
			patterns[name] += tagPatterns(e)
			if patterns[name] > limit {
				full = append(full, name)
			}
		}
	}
	if len(full) == 0 {
		return nil
	}
	const format = "the %s of %.80q exceed the limit of %d repository and tag patterns: combine patterns with *"
	return &FullError{fmt.Errorf(format, section, full[0], limit), section, full}
}

// editor holds the state of one call to Apply.
type editor struct {
	Rights
	change *metav1.ApplyPolicy
	next   *metav1.Policy
	// administered holds the patterns that the caller administers, by project. coveringCache caches the results of
	// widestCovering.
	administered  map[string][]string
	coveringCache map[string]string
}

func (e editor) hasSection(section string) bool {
	return slices.Contains(e.change.GetSections(), section)
}

func (e editor) checkSections() error {
	for _, s := range e.change.GetSections() {
		if s != SectionGroups && s != SectionRules && s != SectionProtect && s != SectionRobots {
			return fmt.Errorf("section: got %.80q, expected groups, rules, protect or robots", s)
		}
	}
	return nil
}

// collectAdministered finds the patterns that the caller administers according to the rules and the limit of the caller's
// secret.
func (e editor) collectAdministered() error {
	if e.Allows(Administer, Everything) {
		e.administered[Everything] = []string{Everything}
		return nil
	}
	granted := e.Patterns(Administer)
	for _, p := range granted {
		if e.withinLimit(Access{p, Administer}) {
			e.administered[project(p)] = append(e.administered[project(p)], p)
		}
		if len(e.administered[project(p)]) > maxAdministered {
			return fmt.Errorf("%s is an admin through more than %d patterns in the project %s, which exceeds the limit: combine them",
				e.subject, maxAdministered, project(p))
		}
	}
	for _, p := range e.limit.GetRepositories() {
		if Covers(granted, p) {
			e.administered[project(p)] = append(e.administered[project(p)], p)
		}
	}
	return nil
}

// widestCovering returns the widest pattern administered by the caller that covers pattern, or "" if there is none.
func (e editor) widestCovering(pattern string) string {
	widest, known := e.coveringCache[pattern]
	if !known {
		for _, candidate := range slices.Concat(e.administered[project(pattern)], e.administered[Everything]) {
			if covers(candidate, cmp.Or(widest, pattern)) {
				widest = candidate
			}
		}
		e.coveringCache[pattern] = widest
	}
	return widest
}

// administersAll reports whether the caller administers all of the patterns.
func (e editor) administersAll(patterns []string) bool {
	return !slices.ContainsFunc(patterns, func(p string) bool { return e.widestCovering(p) == "" })
}

// requireAdmin returns a *DeniedError for the named entry unless the caller administers all of the patterns.
func (e editor) requireAdmin(section, name string, patterns []string) error {
	lacking := slices.DeleteFunc(slices.Clone(patterns), func(p string) bool { return e.widestCovering(p) != "" })
	if len(lacking) == 0 {
		return nil
	}
	denied := &DeniedError{
		Rule:    name,
		Message: fmt.Sprintf("%s: %q: %s may not change it: that requires an admin of %s", section, name, e.subject, joinFirst(lacking)),
	}
	return &field.Error{Err: denied, Field: section, Object: name, Values: lacking}
}

// replaceEntries replaces the entries that the caller administers with the given entries.
func replaceEntries[T entry](e editor, section string, old, given []T, reach func(T) []string) ([]T, error) {
	if !e.hasSection(section) {
		return old, nil
	}
	next := byName(old)
	maps.DeleteFunc(next, func(_ string, previous T) bool { return e.administersAll(reach(previous)) })
	for _, updated := range given {
		previous, notAdministered := next[updated.GetName()]
		if notAdministered && proto.Equal(previous, updated) {
			continue
		}
		if notAdministered {
			return nil, e.requireAdmin(section, previous.GetName(), reach(previous))
		}
		if err := e.requireAdmin(section, updated.GetName(), reach(updated)); err != nil {
			return nil, err
		}
		next[updated.GetName()] = updated
	}
	return sortedByName(next), nil
}

func (e editor) replaceGroups() (err error) {
	e.next.Groups, err = replaceEntries(e, SectionGroups, e.next.GetGroups(), e.change.GetPolicy().GetGroups(),
		func(*metav1.Group) []string { return []string{Everything} })
	return err
}

// replaceRules replaces the rules. The initial rule is removed only if the change explicitly asks for that.
func (e editor) replaceRules() error {
	initial := byName(e.next.GetRules())[InitialName]
	rules, err := replaceEntries(e, SectionRules, e.next.GetRules(), e.change.GetPolicy().GetRules(), (*metav1.Rule).GetRepositories)
	if err != nil {
		return err
	}
	next := byName(rules)
	if e.change.GetEndInitial() {
		delete(next, InitialName)
		err = e.requireAdmin(SectionRules, InitialName, []string{Everything})
	} else if initial != nil {
		next[InitialName] = initial
	}
	e.next.Rules = sortedByName(next)
	return err
}

// replaceProtections replaces the protections. The caller becomes the owner of those that are new or changed.
func (e editor) replaceProtections() (err error) {
	old, given := byName(e.next.GetProtections()), e.change.GetPolicy().GetProtections()
	for _, p := range given {
		p.Owner = old[p.GetName()].GetOwner()
		if !proto.Equal(p, old[p.GetName()]) {
			p.Owner = e.widen(p.GetRepositories())
		}
	}
	e.next.Protections, err = replaceEntries(e, SectionProtect, e.next.GetProtections(), given, (*metav1.Protection).GetOwner)
	return err
}

// widen replaces each pattern with the widest pattern administered by the caller that covers it, if there is one.
func (e editor) widen(patterns []string) (out []string) {
	for _, p := range patterns {
		out = append(out, cmp.Or(e.widestCovering(p), p))
	}
	return sortedSet(out)
}

// checkEmptyGroups rejects a new rule that names only empty groups. Emptying a group is always allowed, because that is
// how users are removed. Groups that the policy does not define are allowed too, because an identity provider may supply
// them.
func (e editor) checkEmptyGroups() error {
	groups, old := byName(e.next.GetGroups()), byName(e.rules.policy.GetRules())
	for _, rule := range e.next.GetRules() {
		hasMembers := slices.ContainsFunc(rule.GetWho(), func(principal string) bool {
			name, isGroup := strings.CutPrefix(principal, KindGroup)
			return !isGroup || groups[name] == nil || len(groups[name].GetMembers()) > 0
		})
		if !hasMembers && old[rule.GetName()] == nil {
			err := field.Errorf("who", "the rule matches nobody, because its groups are empty")
			return &InvalidError{SectionRules, rule.GetName(), -1, err}
		}
	}
	return nil
}
