package policy

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// InitialName is the name of the rule that every cluster begins with.
const InitialName = "initial"

// Initial is revision 0: the users of the htpasswd file may do all that the registry's own API offers.
func Initial() *metav1.Policy {
	return &metav1.Policy{Rules: []*metav1.Rule{
		{Name: InitialName, Who: []string{Htpasswd}, Role: "maintainer", Repositories: []string{Everything}},
	}}
}

// Rules are a policy, indexed: a question costs what the rules of one caller in one project do. Immutable.
type Rules struct {
	policy *metav1.Policy
	// rules are by each word of their who, scoped by each of their projects; groups by each member, with KindGroup.
	rules  map[string][]*metav1.Rule
	scoped map[string][]scopedRule
	groups map[string][]string
	// protections are by project, exempting by each word of their move and delete.
	protections map[string][]*metav1.Protection
	exempting   map[string][]*metav1.Protection
	robots      map[string]*metav1.Robot
	// byIssuer and trusts are the mappings of robots that are not retired, the latter by subject and id.
	byIssuer map[string][]Trusted
	trusts   map[[2]string]*metav1.Trust
}

// scopedRule is a rule with its who as a set.
type scopedRule struct {
	*metav1.Rule
	who map[string]bool
}

// Compile indexes a policy that Rights.Apply made. The policy must not be changed afterwards.
func Compile(p *metav1.Policy) *Rules {
	r := &Rules{
		policy: p, rules: map[string][]*metav1.Rule{}, scoped: map[string][]scopedRule{}, groups: map[string][]string{},
		protections: map[string][]*metav1.Protection{}, exempting: map[string][]*metav1.Protection{}, robots: byName(p.GetRobots()),
	}
	for _, g := range p.GetGroups() {
		file(r.groups, g.GetMembers(), KindGroup+g.GetName())
	}
	for _, rule := range p.GetRules() {
		file(r.rules, rule.GetWho(), rule)
		scoped := scopedRule{rule, make(map[string]bool, len(rule.GetWho()))}
		for _, who := range rule.GetWho() {
			scoped.who[who] = true
		}
		file(r.scoped, projects(rule.GetRepositories()), scoped)
	}
	for _, protection := range p.GetProtections() {
		file(r.protections, projects(protection.GetRepositories()), protection)
		file(r.exempting, slices.Concat(protection.GetMove(), protection.GetDelete()), protection)
	}
	r.compileTrusts()
	return r
}

// file adds a value under each key.
func file[T any](index map[string][]T, keys []string, value T) {
	for _, key := range keys {
		index[key] = append(index[key], value)
	}
}

// Policy is what was compiled. It must not be changed.
func (r *Rules) Policy() *metav1.Policy { return r.policy }

// OnlyInitial says whether the rule initial stands alone.
func (r *Rules) OnlyInitial() bool {
	rules := r.policy.GetRules()
	return len(rules) == 1 && rules[0].GetName() == InitialName
}

// Robot looks up the robot of a subject, retired or not; nil if it is none.
func (r *Rules) Robot(subject string) *metav1.Robot {
	name, ok := strings.CutPrefix(subject, KindRobot)
	if !ok {
		return nil
	}
	return r.robots[name]
}

// Protections are those that match a tag of a repository; for an empty tag, any tag.
func (r *Rules) Protections(repository, tag string) (out []*metav1.Protection) {
	for _, key := range [...]string{Everything, project(repository)} {
		for _, p := range r.protections[key] {
			met := key != Everything && slices.Contains(p.GetRepositories(), Everything)
			if !met && Covers(p.GetRepositories(), repository) && (tag == "" || Protects(p, tag)) {
				out = append(out, p)
			}
		}
	}
	return out
}

// Protects reports whether a tag matches the protection's tags and none of its exceptions.
func Protects(p *metav1.Protection, tag string) bool {
	return MatchesTag(p.GetTags(), tag) && !MatchesTag(p.GetExceptTags(), tag)
}

// HasExceptions reports whether any protection of a policy has except_tags.
func HasExceptions(p *metav1.Policy) bool {
	return slices.ContainsFunc(p.GetProtections(), func(p *metav1.Protection) bool { return len(p.GetExceptTags()) > 0 })
}

// Owner are the patterns that somebody must administer to revoke or disable a subject. For users, and for robots that never
// had rights, it is Everything.
func (r *Rules) Owner(subject string) []string {
	if owner := r.Robot(subject).GetOwner(); len(owner) > 0 {
		return owner
	}
	return []string{Everything}
}

// Reach are the patterns that somebody must administer to give a subject a secret, or to change it. Whoever has a robot's secret
// can do what the robot can: so they are its Owner's, and all on which it has rights.
func (r *Rules) Reach(subject string) []string {
	return sortedSet(append(r.granted(subject), r.Owner(subject)...))
}

// granted are the patterns of a subject's rules, and the owners of protections that exempt it.
func (r *Rules) granted(subject string) (patterns []string) {
	for _, who := range append([]string{subject}, r.groups[subject]...) {
		for _, rule := range r.rules[who] {
			patterns = append(patterns, rule.GetRepositories()...)
		}
		for _, p := range r.exempting[who] {
			patterns = append(patterns, p.GetOwner()...)
		}
	}
	return patterns
}

// Names says whether a rule, group or protection has a word of who.
func (r *Rules) Names(subject string) bool {
	return len(r.rules[subject])+len(r.groups[subject])+len(r.exempting[subject]) > 0
}

// Admits says whether a robot may come from an address. The zero address is in no list.
func Admits(robot *metav1.Robot, address netip.Addr) bool {
	return len(robot.GetFrom()) == 0 || slices.ContainsFunc(robot.GetFrom(), func(s string) bool {
		p, err := parseRange(s)
		return err == nil && p.Contains(address.Unmap().WithZone(""))
	})
}

// parseRange reads a CIDR range, or an address as the range that holds just it.
func parseRange(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Prefix(a.BitLen())
	}
	return netip.ParsePrefix(s)
}
