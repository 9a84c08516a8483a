package policy

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// InitialName is the name of the rule that a new cluster starts with.
const InitialName = "initial"

// Initial returns revision 0 of the policy, which gives all htpasswd users full access to the distribution API.
func Initial() *metav1.Policy {
	return &metav1.Policy{Rules: []*metav1.Rule{
		{Name: InitialName, Who: []string{Htpasswd}, Role: "maintainer", Repositories: []string{Everything}},
	}}
}

// Rules is an indexed, immutable policy. The cost of a query depends only on the rules of one caller or one project.
type Rules struct {
	policy *metav1.Policy
	// byPrincipal and byProject index the rules. groups maps each member to its groups, which have the KindGroup prefix.
	byPrincipal map[string][]*metav1.Rule
	byProject   map[string][]scopedRule
	groups      map[string][]string
	// protections is indexed by project, and exempting by each principal that may move or delete.
	protections map[string][]*metav1.Protection
	exempting   map[string][]*metav1.Protection
	robots      map[string]*metav1.Robot
	// byIssuer and trusts index the trust mappings of active robots. The key of trusts is the subject and the mapping's
	// ID.
	byIssuer map[string][]Trusted
	trusts   map[[2]string]*metav1.Trust
	// projects holds the entries of projects. The fields above index only the policy.
	projects  *projectIndex
	anonymous AnonymousLimit
}

// scopedRule is a rule with its principals as a set.
type scopedRule struct {
	*metav1.Rule
	principals map[string]bool
}

// Compile indexes a policy returned by Rights.Apply. The policy must not be modified afterwards.
func Compile(p *metav1.Policy) *Rules {
	r := &Rules{
		policy: p, byPrincipal: map[string][]*metav1.Rule{}, byProject: map[string][]scopedRule{}, groups: map[string][]string{},
		protections: map[string][]*metav1.Protection{}, exempting: map[string][]*metav1.Protection{}, robots: byName(p.GetRobots()),
		projects: noProjects,
	}
	for _, g := range p.GetGroups() {
		addToIndex(r.groups, g.GetMembers(), KindGroup+g.GetName())
	}
	for _, rule := range p.GetRules() {
		addToIndex(r.byPrincipal, rule.GetWho(), rule)
		scoped := scopedRule{rule, make(map[string]bool, len(rule.GetWho()))}
		for _, principal := range rule.GetWho() {
			scoped.principals[principal] = true
		}
		addToIndex(r.byProject, projects(rule.GetRepositories()), scoped)
	}
	for _, protection := range p.GetProtections() {
		addToIndex(r.protections, projects(protection.GetRepositories()), protection)
		addToIndex(r.exempting, slices.Concat(protection.GetMove(), protection.GetDelete()), protection)
	}
	r.compileTrusts()
	return r
}

// addToIndex appends value to the list of each key.
func addToIndex[T any](index map[string][]T, keys []string, value T) {
	for _, key := range keys {
		index[key] = append(index[key], value)
	}
}

// Policy returns the policy that was compiled, without the entries of projects. The caller must not modify it.
func (r *Rules) Policy() *metav1.Policy { return r.policy }

// OnlyInitial reports whether the initial rule is the only rule, and no project has members, robots or public access.
func (r *Rules) OnlyInitial() bool {
	rules := r.policy.GetRules()
	return len(rules) == 1 && rules[0].GetName() == InitialName && r.projects.granting == 0
}

// Robot returns the subject's robot, even if it is retired, or nil if there is none.
func (r *Rules) Robot(subject string) *metav1.Robot {
	name, ok := strings.CutPrefix(subject, KindRobot)
	if !ok {
		return nil
	}
	if project, _, ok := strings.Cut(name, "/"); ok {
		return r.ofProject(project).robots[name]
	}
	return r.robots[name]
}

// Protections returns the protections that match a tag of a repository. If tag is empty, it returns those for any tag.
func (r *Rules) Protections(repository, tag string) (out []*metav1.Protection) {
	for _, key := range [...]string{Everything, project(repository)} {
		for _, p := range r.protections[key] {
			seen := key != Everything && slices.Contains(p.GetRepositories(), Everything)
			if !seen && Covers(p.GetRepositories(), repository) && (tag == "" || Protects(p, tag)) {
				out = append(out, p)
			}
		}
	}
	for _, p := range r.ProjectPolicy(project(repository)).GetProtections() {
		if Covers(p.GetRepositories(), repository) && (tag == "" || Protects(p, tag)) {
			out = append(out, p)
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

// Owner returns the patterns that a caller must administer to revoke or disable a subject. For users, and for robots that
// never had permissions, that is Everything.
func (r *Rules) Owner(subject string) []string {
	if owner := r.Robot(subject).GetOwner(); len(owner) > 0 {
		return owner
	}
	return []string{Everything}
}

// Reach returns the patterns that a caller must administer to change a subject or issue a secret for it. A robot's secret
// confers all of its permissions, so these are the Owner patterns plus all patterns on which the subject has permissions.
func (r *Rules) Reach(subject string) []string {
	return sortedSet(append(r.granted(subject), r.Owner(subject)...))
}

// granted returns the patterns of the subject's rules and the owners of the protections that exempt it.
func (r *Rules) granted(subject string) (patterns []string) {
	for _, principal := range append([]string{subject}, r.groups[subject]...) {
		patterns = r.appendGranted(patterns, principal)
		for _, name := range r.ProjectsNaming(principal) {
			patterns = r.ofProject(name).appendGranted(patterns, principal)
		}
	}
	return patterns
}

func (r *Rules) appendGranted(patterns []string, principal string) []string {
	for _, rule := range r.byPrincipal[principal] {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	for _, p := range r.exempting[principal] {
		patterns = append(patterns, p.GetOwner()...)
	}
	return patterns
}

// Names reports whether any rule, group or protection, in the policy or in a project, refers to the principal.
func (r *Rules) Names(principal string) bool {
	return r.policyNames(principal) || len(r.projects.naming.get(principal)) > 0
}

func (r *Rules) policyNames(principal string) bool {
	return len(r.byPrincipal[principal])+len(r.groups[principal])+len(r.exempting[principal]) > 0
}

// Admits reports whether a robot may connect from address. A robot without address ranges may connect from anywhere. The
// zero address matches no range.
func Admits(robot *metav1.Robot, address netip.Addr) bool {
	return len(robot.GetFrom()) == 0 || slices.ContainsFunc(robot.GetFrom(), func(s string) bool {
		p, err := parseRange(s)
		return err == nil && p.Contains(address.Unmap().WithZone(""))
	})
}

// parseRange parses a CIDR range or a single address.
func parseRange(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Prefix(a.BitLen())
	}
	return netip.ParsePrefix(s)
}
