package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// entry is a line of a section.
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

func inOrder[T entry](entries map[string]T) []T {
	return slices.SortedFunc(maps.Values(entries), func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// Apply answers the policy as it is after the caller's change, with the revision and stamp of the one before. It shares
// entries with that one, and leaves c as it is. The error is a *DeniedError, or says what cannot stand.
//
// Of each section that is given, the entries that the caller administers are replaced. All others stay, whether c repeats them
// or leaves them out. So an admin of a pattern grants nothing outside it, and weakens no protection from above.
func (r Rights) Apply(c *metav1.ApplyPolicy) (*metav1.Policy, error) {
	if err := cmp.Or(r.Judge(Access{Verb: Administer}, ""), checkSize(c.GetPolicy())); err != nil {
		return nil, err
	}
	if faults := Check(c.GetPolicy()); len(faults) > 0 {
		return nil, faults[0]
	}
	old := r.rules.policy
	e := editor{Rights: r, change: proto.CloneOf(c), mine: map[string][]string{}, wider: map[string]string{}, next: &metav1.Policy{
		Groups: old.GetGroups(), Rules: old.GetRules(), Protections: old.GetProtections(), Revision: old.GetRevision(), Applied: old.GetApplied(),
	}}
	for _, step := range []func() error{e.sections, e.gather, e.groups, e.grants, e.protections, e.robots, e.matchSomebody} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return e.next, checkSize(e.next)
}

func checkSize(p *metav1.Policy) error {
	if n := proto.Size(p); n > MaxPolicy {
		return fmt.Errorf("the rules have %d bytes, at most %d are accepted: combine rules with groups and patterns", n, MaxPolicy)
	}
	return cmp.Or(
		checkProjects("rules", p.GetRules(), maxGranting, func(r *metav1.Rule) int { return len(r.GetTags()) }),
		checkProjects("protections", p.GetProtections(), maxProtecting, func(p *metav1.Protection) int { return len(p.GetTags()) + len(p.GetExceptTags()) }))
}

// checkProjects bounds the patterns that one tag may be compared with.
func checkProjects[T interface{ GetRepositories() []string }](what string, entries []T, most int, tagPatterns func(T) int) error {
	patterns := map[string]int{}
	for _, e := range entries {
		for _, p := range e.GetRepositories() {
			patterns[project(p)]++
		}
		for _, name := range projects(e.GetRepositories()) {
			if patterns[name] += tagPatterns(e); patterns[name] > most {
				return fmt.Errorf("the %s of %.80q exceed the limit of %d repository and tag patterns: combine patterns with *", what, name, most)
			}
		}
	}
	return nil
}

// editor is one change under way.
type editor struct {
	Rights
	change *metav1.ApplyPolicy
	next   *metav1.Policy
	// mine are the patterns that the caller administers, by project; wider remembers the widest that covers a pattern.
	mine  map[string][]string
	wider map[string]string
}

func (e editor) given(section string) bool { return slices.Contains(e.change.GetSections(), section) }

func (e editor) sections() error {
	for _, s := range e.change.GetSections() {
		if s != SectionGroups && s != SectionRules && s != SectionProtect && s != SectionRobots {
			return fmt.Errorf("section: got %.80q, expected groups, rules, protect or robots", s)
		}
	}
	return nil
}

// gather finds the patterns that the caller administers, by rules and within the limit of their secret.
func (e editor) gather() error {
	if e.Allows(Administer, Everything) {
		e.mine[Everything] = []string{Everything}
		return nil
	}
	granted := e.Patterns(Administer)
	for _, p := range granted {
		if e.withinLimit(Access{p, Administer}) {
			e.mine[project(p)] = append(e.mine[project(p)], p)
		}
		if len(e.mine[project(p)]) > maxAdministered {
			return fmt.Errorf("%s is an admin through more than %d patterns in the project %s, which exceeds the limit: combine them", e.subject, maxAdministered, project(p))
		}
	}
	for _, p := range e.limit.GetRepositories() {
		if Covers(granted, p) {
			e.mine[project(p)] = append(e.mine[project(p)], p)
		}
	}
	return nil
}

// covering answers the widest of the caller's patterns that covers one; empty if none does.
func (e editor) covering(pattern string) string {
	widest, known := e.wider[pattern]
	if !known {
		for _, mine := range slices.Concat(e.mine[project(pattern)], e.mine[Everything]) {
			if covers(mine, cmp.Or(widest, pattern)) {
				widest = mine
			}
		}
		e.wider[pattern] = widest
	}
	return widest
}

// inside says whether the caller administers all the patterns.
func (e editor) inside(patterns []string) bool {
	return !slices.ContainsFunc(patterns, func(p string) bool { return e.covering(p) == "" })
}

// demand refuses the change of an entry that reaches beyond what the caller administers.
func (e editor) demand(section, name string, patterns []string) error {
	lacking := slices.DeleteFunc(slices.Clone(patterns), func(p string) bool { return e.covering(p) != "" })
	if len(lacking) == 0 {
		return nil
	}
	return &DeniedError{Rule: name, Message: fmt.Sprintf("%s: %q: %s may not change it: that requires an admin of %s", section, name, e.subject, some(lacking))}
}

// replace puts the given entries in the place of those that the caller administers.
func replace[T entry](e editor, section string, old, given []T, reach func(T) []string) ([]T, error) {
	if !e.given(section) {
		return old, nil
	}
	next := byName(old)
	maps.DeleteFunc(next, func(_ string, was T) bool { return e.inside(reach(was)) })
	for _, now := range given {
		was, foreign := next[now.GetName()]
		if foreign && proto.Equal(was, now) {
			continue
		}
		if foreign {
			return nil, e.demand(section, was.GetName(), reach(was))
		}
		if err := e.demand(section, now.GetName(), reach(now)); err != nil {
			return nil, err
		}
		next[now.GetName()] = now
	}
	return inOrder(next), nil
}

func (e editor) groups() (err error) {
	e.next.Groups, err = replace(e, SectionGroups, e.next.GetGroups(), e.change.GetPolicy().GetGroups(),
		func(*metav1.Group) []string { return []string{Everything} })
	return err
}

// grants replaces the rules; initial ends only by name.
func (e editor) grants() error {
	initial := byName(e.next.GetRules())[InitialName]
	rules, err := replace(e, SectionRules, e.next.GetRules(), e.change.GetPolicy().GetRules(), (*metav1.Rule).GetRepositories)
	if err != nil {
		return err
	}
	next := byName(rules)
	if e.change.GetEndInitial() {
		delete(next, InitialName)
		err = e.demand(SectionRules, InitialName, []string{Everything})
	} else if initial != nil {
		next[InitialName] = initial
	}
	e.next.Rules = inOrder(next)
	return err
}

// protections replaces them. One that is new or changed belongs to the caller from now on.
func (e editor) protections() (err error) {
	old, given := byName(e.next.GetProtections()), e.change.GetPolicy().GetProtections()
	for _, p := range given {
		if p.Owner = old[p.GetName()].GetOwner(); !proto.Equal(p, old[p.GetName()]) {
			p.Owner = e.widest(p.GetRepositories())
		}
	}
	e.next.Protections, err = replace(e, SectionProtect, e.next.GetProtections(), given, (*metav1.Protection).GetOwner)
	return err
}

// widest replaces each pattern by the widest of the caller's that covers it, if one does.
func (e editor) widest(patterns []string) (out []string) {
	for _, p := range patterns {
		out = append(out, cmp.Or(e.covering(p), p))
	}
	return sortedSet(out)
}

// matchSomebody refuses a new rule whose groups are all empty. Emptying a group is never refused, since that is how people
// leave; nor is a group that is not listed, since a way in may bring it.
func (e editor) matchSomebody() error {
	groups, old := byName(e.next.GetGroups()), byName(e.rules.policy.GetRules())
	for _, rule := range e.next.GetRules() {
		somebody := slices.ContainsFunc(rule.GetWho(), func(who string) bool {
			name, isGroup := strings.CutPrefix(who, KindGroup)
			return !isGroup || groups[name] == nil || len(groups[name].GetMembers()) > 0
		})
		if !somebody && old[rule.GetName()] == nil {
			return &InvalidError{SectionRules, rule.GetName(), -1, errors.New("who: the rule matches nobody, because its groups are empty")}
		}
	}
	return nil
}
