package admin

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// window is the part of any revision that a caller may review now.
type window struct {
	whole bool
	// patterns are sorted.
	patterns []string
}

func (v sight) window() window {
	secret, _ := v.Access().Secret(v.id.Subject, v.id.Secret) // without it the window is only smaller
	patterns := filter(slices.Concat(v.rights.Patterns(policy.Review), secret.GetLimit().GetRepositories()),
		func(p string) bool { return v.rights.Allows(policy.Review, p) })
	return windowOf(patterns)
}

func windowOf(patterns []string) window {
	return window{slices.Contains(patterns, policy.Everything), slices.Sorted(slices.Values(distinct(patterns)))}
}

// touches says whether a repository could match both the window and one of the patterns.
func (w window) touches(patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return w.has(p, overlap) })
}

func (w window) covers(pattern string) bool {
	return w.has(pattern, func(mine, p string) bool { return policy.Covers([]string{mine}, p) })
}

// has says whether one of the window's patterns fits another. It tries only those that agree with it up to the first star of either.
func (w window) has(pattern string, fits func(mine, pattern string) bool) bool {
	head, _, _ := strings.Cut(pattern, "*")
	for n := range len(head) + 1 {
		prefix := head
		if n < len(head) {
			prefix = head[:n] + "*"
		}
		for i, _ := slices.BinarySearch(w.patterns, prefix); i < len(w.patterns) && strings.HasPrefix(w.patterns[i], prefix); i++ {
			if fits(w.patterns[i], pattern) {
				return true
			}
		}
	}
	return false
}

func overlap(a, b string) bool {
	if a == policy.Everything || b == policy.Everything {
		return true
	}
	a, restA, moreA := strings.Cut(a, "/")
	b, restB, moreB := strings.Cut(b, "/")
	return moreA == moreB && componentsOverlap(a, b) && (!moreA || overlap(restA, restB))
}

// componentsOverlap needs only beginnings and ends where both have a star: each star takes the other's middle.
func componentsOverlap(a, b string) bool {
	headA, _, starA := strings.Cut(a, "*")
	headB, _, starB := strings.Cut(b, "*")
	if !starA || !starB {
		return policy.Covers([]string{a}, b) || policy.Covers([]string{b}, a)
	}
	tailA, tailB := a[strings.LastIndex(a, "*")+1:], b[strings.LastIndex(b, "*")+1:]
	return (strings.HasPrefix(headA, headB) || strings.HasPrefix(headB, headA)) && (strings.HasSuffix(tailA, tailB) || strings.HasSuffix(tailB, tailA))
}

// show answers a policy as a file has it: the rules and protections that touch the window, the groups that these name, and
// the robots that belong to it. Patterns outside the window are left out.
func (w window) show(p *metav1.Policy) *metav1.Policy {
	out := &metav1.Policy{
		Revision: p.GetRevision(), Applied: p.GetApplied(), Groups: p.GetGroups(), Rules: p.GetRules(), Protections: ownerless(p.GetProtections()),
		Robots: ownerless(filter(p.GetRobots(), func(r *metav1.Robot) bool { return !r.GetRetired() })),
	}
	for _, robot := range out.GetRobots() {
		for _, t := range robot.GetTrust() {
			t.Since = 0
		}
	}
	if w.whole {
		return out
	}
	out.Applied = nil
	out.Rules = filter(out.GetRules(), func(r *metav1.Rule) bool { return w.touches(r.GetRepositories()) })
	out.Protections = filter(out.GetProtections(), func(p *metav1.Protection) bool { return w.touches(p.GetRepositories()) })
	out.Rules, out.Protections = mapped(out.GetRules(), w.showRule), mapped(out.GetProtections(), w.showProtection)
	rules, named := policy.Compile(p), slices.Sorted(slices.Values(whoOf(out)))
	out.Groups = filter(out.GetGroups(), func(g *metav1.Group) bool {
		_, found := slices.BinarySearch(named, policy.KindGroup+g.GetName())
		return found
	})
	out.Robots = filter(out.GetRobots(), func(r *metav1.Robot) bool {
		return !slices.ContainsFunc(rules.Owner(policy.KindRobot+r.GetName()), func(p string) bool { return !w.covers(p) })
	})
	return out
}

// ownerless copies protections or robots without the owner, which Apply sets and no file has.
func ownerless[T proto.Message](entries []T) (out []T) {
	for _, e := range entries {
		e = proto.CloneOf(e)
		e.ProtoReflect().Clear(e.ProtoReflect().Descriptor().Fields().ByName("owner"))
		out = append(out, e)
	}
	return out
}

// whoOf answers the words by which a policy's groups, rules and protections name somebody.
func whoOf(p *metav1.Policy) (words []string) {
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

// groups are the members of each group:NAME.
type groups map[string][]string

func groupsOf(p *metav1.Policy) groups {
	out := groups{}
	for _, g := range p.GetGroups() {
		out[policy.KindGroup+g.GetName()] = g.GetMembers()
	}
	return out
}

// expand puts the members in the place of each group that is known.
func (g groups) expand(who []string) (out []string) {
	for _, word := range distinct(who) {
		members, known := g[word]
		if !known {
			members = []string{word}
		}
		out = append(out, members...)
	}
	return distinct(out)
}

// byMember answers for each subject the names of those groups among who that it is in.
func (g groups) byMember(who []string) map[string][]string {
	out := map[string][]string{}
	for _, word := range who {
		if name, isGroup := strings.CutPrefix(word, policy.KindGroup); isGroup {
			for _, member := range distinct(g[word]) {
				out[member] = append(out[member], name)
			}
		}
	}
	return out
}
