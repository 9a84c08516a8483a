package meta

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Versions below 11 recorded neither who set a retention rule, nor the new owner of a protection that was taken over. An upgrade
// from such a version to 12 or later derives both.

// finalizeUpgrade raises the cluster version, and records the owners that the previous version lacked.
func (t *txn) finalizeUpgrade(c *metav1.RaiseVersion) (*metav1.Result, error) {
	previous := t.system.GetVersion()
	result, err := cluster{&t.change}.raiseVersion(c)
	if err == nil && previous < version12 && t.tracksRenames() {
		t.inheritLiftedRevocations()
		t.upgradeRenames()
	}
	if err != nil || previous >= version11 || c.GetVersion() < version12 {
		return result, err
	}
	if names := t.earlierDelegatedRules(t.rules, previous); len(names) > 0 {
		s := t.retentionState()
		s.DelegatedRules = append(s.DelegatedRules, names...)
		t.put(retentionStateKey(""), s)
	}
	return result, t.applyControls(t.takenOverProtections(t.rules))
}

// earlierDelegatedRules returns the sorted names of the retention rules that project admins may have set at the previous version.
func (r *rows) earlierDelegatedRules(rules *policy.Rules, previous uint32) (names []string) {
	for _, rule := range r.retentionPolicy().GetRules() {
		if previous < version11 && mayBeDelegated(rule, previous) && haveProjectAdmins(rules, rule.GetRepositories()) {
			names = append(names, retention.FullName(rule))
		}
	}
	slices.Sort(names)
	return names
}

// mayBeDelegated reports whether a version stores such a rule in the registry's policy even if a project admin sets it.
func mayBeDelegated(rule *metav1.RetentionRule, version uint32) bool {
	return version < version10 || retention.Project(rule) == ""
}

// haveProjectAdmins reports whether each pattern has an admin who is not a registry-wide admin.
func haveProjectAdmins(rules *policy.Rules, patterns []string) bool {
	for _, pattern := range patterns {
		isAdmin := func(principal string) bool {
			rights := rules.For(policy.Identity{Subject: principal}, nil)
			return rights.Allows(policy.Administer, pattern) && !rights.Allows(policy.Administer, policy.Everything)
		}
		namesAdmin := func(rule *metav1.Rule) bool { return slices.ContainsFunc(rule.GetWho(), isAdmin) }
		if !slices.ContainsFunc(rules.Matching(pattern), namesAdmin) {
			return false
		}
	}
	return true
}

// takenOverProtections returns the claims that give the protections of registry-wide sources to the registry-wide admins. Without
// them, the unchanged files of those sources would differ from the state.
func (r *rows) takenOverProtections(rules *policy.Rules) (claims []*metav1.ObjectClaim) {
	owner := []string{policy.Everything}
	add := func(kind metav1.ObjectKind, name string, p *metav1.Protection) {
		source := r.objectSource(kind, name)
		if source != "" && !strings.Contains(source, "/") && !slices.Equal(p.GetOwner(), owner) {
			claims = append(claims, &metav1.ObjectClaim{Kind: kind, Name: name, Control: &metav1.ObjectControl{Owner: owner}})
		}
	}
	for _, p := range rules.Policy().GetProtections() {
		add(metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, p.GetName(), p)
	}
	for _, project := range rules.ProjectNames() {
		for _, p := range rules.Project(project).GetProtections() {
			add(metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS, project+"/"+p.GetName(), p)
		}
	}
	return claims
}
