package meta

import (
	"math"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const revocationKind = "revocation"

// CoveringRule is a rule that selects repositories by name.
type CoveringRule struct {
	// Kind is a noun such as "tag protection".
	Kind, Name string
	// Private holds the patterns that a user must administer to see the rule.
	Private []string
	// owners are the patterns that a user must administer to move a repository out of the rule. From version 12 on, addedOwners
	// are required too.
	owners, addedOwners []string
}

// rulesOnlyOf lists the rules that cover name but not other, for the images in the repository content. It omits permissions, freezes
// and quotas, which a rename checks separately. The order decides the error of checkRulesKept, so new kinds belong at the end.
func (t *change) rulesOnlyOf(name, other, content string) (all []CoveringRule) {
	add := func(rule CoveringRule, patterns []string, except ...string) {
		covers := func(name string) bool { return appliesTo(patterns, name) && !policy.Covers(except, name) }
		if covers(name) && !covers(other) {
			all = append(all, rule)
		}
	}
	everything := []string{policy.Everything}
	scope := func(rule string) []string { return []string{namePrefix(policyProject(rule)) + policy.Everything} }
	for _, p := range t.rules.Protections(name, "") {
		add(CoveringRule{Kind: "tag protection", Name: p.GetName(), owners: p.GetOwner()}, p.GetRepositories())
	}
	for _, r := range admissionRules(t.policyOf(name), t.system, name) {
		add(CoveringRule{Kind: "policy", Name: r.GetName(), owners: scope(r.GetName())}, r.GetRepositories())
	}
	for _, r := range t.allRevocations(math.MaxInt) {
		d := Digest(r.GetId())
		if r.GetWhat() != metav1.Revoked_REVOKED_IMAGE || t.manifest(content, d) != nil || t.held(t.life(content), d) != nil {
			add(CoveringRule{Kind: revocationKind, Name: RevokedName(r), owners: []string{r.GetAuthority()}}, []string{r.GetRepositories()})
		}
	}
	for _, s := range t.scanners() {
		add(CoveringRule{Kind: "scanner", Name: s.GetName(), owners: everything}, s.GetRepositories())
	}
	project, _, _ := strings.Cut(name, "/")
	shared := t.retentionPolicy().GetRules()
	reserved := reservedRules(shared, t.retentionState())
	for i, r := range slices.Concat(shared, t.retentionPolicyOf(project).GetRules()) {
		rule := CoveringRule{Kind: "retention rule", Name: retention.FullName(r), addedOwners: r.GetRepositories()}
		if i < len(shared) && reserved[rule.Name] {
			rule.owners = everything
		}
		add(rule, r.GetRepositories(), r.GetExceptRepositories()...)
	}
	for _, m := range t.mirrorsUnder(project + "/") { // registry-wide mirrors, webhooks and exemptions cover every name
		patterns := []string{m.GetRule().GetRepositories()}
		rule := CoveringRule{Kind: "replication", Name: m.GetName(), Private: patterns, addedOwners: patterns}
		if t.isReservedRemote(m.GetRule().GetRemote(), m.GetRule().GetPull()) {
			rule.addedOwners = everything
		}
		add(rule, patterns)
	}
	for _, w := range t.webhooksUnder(project + "/") {
		patterns := []string{w.GetRepositories()}
		add(CoveringRule{Kind: "webhook", Name: w.GetName(), Private: patterns, addedOwners: patterns}, patterns)
	}
	for _, s := range t.policyOf(name).GetSigners() {
		patterns := s.GetRepositories()
		if len(patterns) == 0 {
			patterns = scope(s.GetName())
		}
		add(CoveringRule{Kind: "signer", Name: s.GetName(), Private: scope(s.GetName())}, patterns, s.GetExcept()...)
	}
	for _, e := range t.exemptions(name) {
		if t.wall < e.GetUntil() {
			add(CoveringRule{Kind: "exemption", Name: e.GetName()}, []string{e.GetRepositories()})
		}
	}
	for _, w := range t.system.GetSettings().GetTrash().GetWindows() {
		add(CoveringRule{Kind: "trash window", Name: w.GetRepositories()}, []string{w.GetRepositories()})
	}
	return all
}

// CompareRules returns the rules that would stop and start applying to a repository if it were renamed.
func (v *View) CompareRules(from, to string) (lost, gained []CoveringRule, err error) {
	t, _, _ := v.try(nil) // the error is kept in t.err
	lost = slices.DeleteFunc(t.rulesOnlyOf(from, to, from), func(r CoveringRule) bool {
		return r.Kind == revocationKind && v.system.GetVersion() >= version12 // it follows the repository
	})
	gained = t.rulesOnlyOf(to, from, from)
	return lost, gained, t.err
}
