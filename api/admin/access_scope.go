package admin

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// reviewScope is the set of repository patterns that the caller may currently review. It determines the visible part of
// any policy revision.
type reviewScope struct {
	all bool
	// patterns is sorted.
	patterns []string
	// projectStart, if set, is meta.Access.ProjectStart of an open View, whose revision of the policy is newest.
	projectStart func(project string) int64
	newest       uint64
}

func (v callerView) reviewScope() reviewScope {
	secret, _ := v.Access().Secret(v.id.Subject, v.id.Secret) // an error only narrows the scope
	patterns := filter(slices.Concat(v.rights.Patterns(policy.Review), secret.GetLimit().GetRepositories()),
		func(p string) bool { return v.rights.Allows(policy.Review, p) })
	s := newReviewScope(patterns)
	s.projectStart, s.newest = v.Access().ProjectStart, v.rules().Policy().GetRevision()
	return s
}

func newReviewScope(patterns []string) reviewScope {
	return reviewScope{all: slices.Contains(patterns, policy.Everything), patterns: slices.Sorted(slices.Values(distinct(patterns)))}
}

// isEarlierUse reports whether a pattern of an older revision refers to an earlier project of the same name.
func (s reviewScope) isEarlierUse(p *metav1.Policy, pattern string) bool {
	project, _, nested := strings.Cut(pattern, "/")
	return nested && p.GetRevision() < s.newest && p.GetApplied().GetWallTime() < s.projectStart(project)
}

// overlaps reports whether a repository could match both the scope and one of the patterns.
func (s reviewScope) overlaps(patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return s.anyPattern(p, patternsOverlap) })
}

func (s reviewScope) covers(pattern string) bool {
	return s.anyPattern(pattern, func(own, p string) bool { return policy.Covers([]string{own}, p) })
}

// anyPattern reports whether fits is true for pattern and one of the scope's patterns. It tries only those that agree
// with pattern up to the first star of either.
func (s reviewScope) anyPattern(pattern string, fits func(own, pattern string) bool) bool {
	head, _, _ := strings.Cut(pattern, "*")
	for n := range len(head) + 1 {
		prefix := head
		if n < len(head) {
			prefix = head[:n] + "*"
		}
		for i, _ := slices.BinarySearch(s.patterns, prefix); i < len(s.patterns) && strings.HasPrefix(s.patterns[i], prefix); i++ {
			if fits(s.patterns[i], pattern) {
				return true
			}
		}
	}
	return false
}

func patternsOverlap(a, b string) bool {
	if a == policy.Everything || b == policy.Everything {
		return true
	}
	a, restA, moreA := strings.Cut(a, "/")
	b, restB, moreB := strings.Cut(b, "/")
	return moreA == moreB && componentsOverlap(a, b) && (!moreA || patternsOverlap(restA, restB))
}

// componentsOverlap reports whether some name matches both a and b. If both have a star, only their prefixes and suffixes
// matter, because each star can match the other's middle.
func componentsOverlap(a, b string) bool {
	headA, _, starA := strings.Cut(a, "*")
	headB, _, starB := strings.Cut(b, "*")
	if !starA || !starB {
		return policy.Covers([]string{a}, b) || policy.Covers([]string{b}, a)
	}
	tailA, tailB := a[strings.LastIndex(a, "*")+1:], b[strings.LastIndex(b, "*")+1:]
	headsOverlap := strings.HasPrefix(headA, headB) || strings.HasPrefix(headB, headA)
	return headsOverlap && (strings.HasSuffix(tailA, tailB) || strings.HasSuffix(tailB, tailA))
}

// show returns a policy as it appears in a rules file, limited to the scope: the overlapping rules and protections, the
// groups that they refer to, and the robots that belong to the scope. Patterns outside the scope are omitted,
// and so are the entries of an earlier project of the same name.
func (s reviewScope) show(p *metav1.Policy) *metav1.Policy {
	out := &metav1.Policy{
		Revision:    p.GetRevision(),
		Applied:     p.GetApplied(),
		Groups:      p.GetGroups(),
		Rules:       p.GetRules(),
		Protections: withoutOwners(p.GetProtections()),
		Robots:      withoutOwners(filter(p.GetRobots(), func(r *metav1.Robot) bool { return !r.GetRetired() })),
	}
	for _, robot := range out.GetRobots() {
		for _, t := range robot.GetTrust() {
			t.Since = 0
		}
	}
	if s.all {
		return out
	}
	out.Applied = nil
	visible := func(pattern string) bool { return s.overlaps([]string{pattern}) && !s.isEarlierUse(p, pattern) }
	out.Rules = filter(out.GetRules(), func(r *metav1.Rule) bool { return slices.ContainsFunc(r.GetRepositories(), visible) })
	out.Protections = filter(out.GetProtections(), func(p *metav1.Protection) bool {
		return slices.ContainsFunc(p.GetRepositories(), visible)
	})
	out.Rules, out.Protections = mapped(out.GetRules(), s.showRule), mapped(out.GetProtections(), s.showProtection)
	rules, named := policy.Compile(p), slices.Sorted(slices.Values(principalsOf(out)))
	out.Groups = filter(out.GetGroups(), func(g *metav1.Group) bool {
		_, found := slices.BinarySearch(named, policy.KindGroup+g.GetName())
		return found
	})
	out.Robots = filter(out.GetRobots(), func(r *metav1.Robot) bool {
		return !slices.ContainsFunc(rules.Owner(policy.KindRobot+r.GetName()), func(pattern string) bool {
			return !s.covers(pattern) || s.isEarlierUse(p, pattern)
		})
	})
	return out
}

// withoutOwners returns copies of protections or robots without the owner field, which Apply sets and rules files do not
// have.
func withoutOwners[T proto.Message](entries []T) (out []T) {
	for _, e := range entries {
		e = proto.CloneOf(e)
		e.ProtoReflect().Clear(e.ProtoReflect().Descriptor().Fields().ByName("owner"))
		out = append(out, e)
	}
	return out
}

// principalsOf returns the users, robots, groups and other principals that a policy's groups, rules and protections refer
// to.
func principalsOf(p *metav1.Policy) (words []string) {
	for _, g := range p.GetGroups() {
		words = append(words, g.GetMembers()...)
	}
	for _, r := range p.GetRules() {
		words = append(words, r.GetWho()...)
	}
	for _, p := range p.GetProtections() {
		words = append(append(words, p.GetMove()...), p.GetDelete()...)
	}
	return distinct(words)
}

// groups maps "group:NAME" to the group's members.
type groups map[string][]string

func groupsOf(p *metav1.Policy) groups {
	out := groups{}
	for _, g := range p.GetGroups() {
		out[policy.KindGroup+g.GetName()] = g.GetMembers()
	}
	return out
}

// expand replaces each known group in principals with its members.
func (g groups) expand(principals []string) (out []string) {
	for _, word := range distinct(principals) {
		members, known := g[word]
		if !known {
			members = []string{word}
		}
		out = append(out, members...)
	}
	return distinct(out)
}

// byMember maps each subject to the names of its groups among principals.
func (g groups) byMember(principals []string) map[string][]string {
	out := map[string][]string{}
	for _, word := range principals {
		if name, isGroup := strings.CutPrefix(word, policy.KindGroup); isGroup {
			for _, member := range distinct(g[word]) {
				out[member] = append(out[member], name)
			}
		}
	}
	return out
}
