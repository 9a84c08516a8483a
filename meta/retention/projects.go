package retention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Policies maps a project to its own policy, which has the rules that were created by self-service. The key "" has the
// registry's policy: the registry-wide rules, and the rules of single projects that an admin of ** set without naming a project.
type Policies map[string]*metav1.RetentionPolicy

// Rules returns the rules of all policies, sorted.
func (ps Policies) Rules() (rules []*metav1.RetentionRule) {
	for _, p := range ps { // sorted below
		rules = append(rules, p.GetRules()...)
	}
	Sort(rules)
	return rules
}

// Replace returns the policies that result from setting the given rules, schedule and approval limit for a project, or for
// the registry if project is empty. ps must have the registry's policy and those of the projects that the call may change.
// The error is a *policy.DeniedError or a validation error. The schedule is not parsed.
//
// The given rules replace those in scope that the caller administers. A rule that keeps its name stays in its policy. An
// admin of ** who names no project never removes a rule from a project's policy.
//
// The replicated state depends on the result, so changing it requires a new command version.
func (ps Policies) Replace(project string, given *metav1.RetentionPolicy, rights policy.Rights) (Policies, error) {
	return ps.ReplaceExcept(project, given, rights, nil)
}

// ReplaceExcept is like Replace, but keeps the rules whose full names are in locked. given may omit or repeat them.
func (ps Policies) ReplaceExcept(project string, given *metav1.RetentionPolicy, rights policy.Rights, locked map[string]bool,
) (Policies, error) {
	registryFile := project == "" && rights.Allows(policy.Administer, policy.Everything)
	next, stored, home := Policies{}, map[string]*metav1.RetentionRule{}, map[string]string{}
	for key, p := range ps { // the order has no effect
		next[key] = &metav1.RetentionPolicy{Schedule: p.GetSchedule(), ApproveAbove: p.GetApproveAbove()}
		for _, r := range p.GetRules() {
			stored[FullName(r)], home[FullName(r)] = r, key
		}
	}
	err := cmp.Or(setSchedule(next[project], project, given, rights), checkGiven(project, given.GetRules(), stored, rights))
	if err != nil {
		return nil, err
	}
	for _, r := range given.GetRules() {
		if locked[FullName(r)] && !proto.Equal(r, stored[FullName(r)]) {
			return nil, &policy.DeniedError{Message: "rule " + FullName(r) +
				": is in the registry-wide file, so only a registry-wide admin can change it: give your rule another name"}
		}
		key, exists := home[FullName(r)]
		if !exists && !registryFile {
			key = Project(r)
		}
		next[key].Rules = append(next[key].Rules, r)
		delete(stored, FullName(r))
	}
	for name, r := range stored { // sorted below
		outOfScope := (project != "" && Project(r) != project) || (registryFile && home[name] != "")
		if outOfScope || locked[name] || !rights.Allows(policy.Administer, r.GetRepositories()...) {
			next[home[name]].Rules = append(next[home[name]].Rules, r)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(next)) {
		Sort(next[key].GetRules())
		if n := proto.Size(next[key]); n > MaxPolicy {
			return nil, fmt.Errorf("the rules of %s have %d bytes, at most %d are accepted", cmp.Or(key, "the registry"), n, MaxPolicy)
		}
	}
	return next, nil
}

// WithoutProject returns the rules without the patterns in a deleted project, and the old values of the rules that this changes.
// A rule with no other pattern is removed. A registry-wide rule that deletes nothing stays unchanged, so that deleting a project
// cannot make it editable by the admins of another project.
func WithoutProject(rules []*metav1.RetentionRule, project string) (next, changed []*metav1.RetentionRule) {
	inside := func(pattern string) bool { return policy.InProject(project, pattern) }
	for _, r := range rules {
		if slices.ContainsFunc(r.GetRepositories(), inside) && (Project(r) != "" || r.DeleteAfter != nil || r.DeleteReplaced != nil) {
			changed, r = append(changed, r), proto.CloneOf(r)
			r.Repositories = slices.DeleteFunc(r.Repositories, inside)
		}
		if len(r.GetRepositories()) > 0 {
			next = append(next, r)
		}
	}
	return next, changed
}

// Scope returns the pattern of a project's repositories, or of all repositories if project is empty.
func Scope(project string) string {
	if project == "" {
		return policy.Everything
	}
	return project + "/" + policy.Everything
}

// setSchedule copies the schedule and the approval limit to p. A caller who may not change them may omit or repeat them.
func setSchedule(p *metav1.RetentionPolicy, project string, given *metav1.RetentionPolicy, rights policy.Rights) error {
	switch schedule, percent := given.GetSchedule(), given.GetApproveAbove(); {
	case percent < 0 || percent > 100:
		return fmt.Errorf("the limit of a scheduled run: got %d %%, expected 1 to 100", percent)
	case rights.Allows(policy.Administer, Scope(project)):
		p.Schedule, p.ApproveAbove = schedule, percent
	case (schedule == "" || schedule == p.GetSchedule()) && (percent == 0 || int64(percent) == ApproveAbove(p)):
	case project == "":
		return field.See(&policy.DeniedError{
			Message: "only an admin of ** can change the registry-wide schedule and its limit: to set a project's own, name the project",
		}, "project")
	default:
		message := fmt.Sprintf("only an admin of %s can change the project's schedule and its limit", Scope(project))
		return &policy.DeniedError{Message: message}
	}
	return nil
}

// checkGiven validates and authorizes the rules of a call. stored has the current rules by their full names.
func checkGiven(project string, given []*metav1.RetentionRule, stored map[string]*metav1.RetentionRule, rights policy.Rights) error {
	limit, sizes, seen := maxDelegated, map[string]int{}, map[string]bool{}
	if rights.Allows(policy.Administer, policy.Everything) {
		limit = MaxPolicy
	}
	for _, r := range given {
		if err := Check(r); err != nil {
			return fmt.Errorf("rule %.100q: %w", r.GetName(), field.InObject(r.GetName(), err))
		}
		old, owner := stored[FullName(r)], Project(r)
		switch {
		case project != "" && owner != project:
			return fmt.Errorf("rule %s: applies to repositories outside the project %s: use patterns such as %s",
				r.GetName(), project, Scope(project))
		case seen[FullName(r)]:
			return fmt.Errorf("rule %s: another rule has this name", FullName(r))
		case proto.Equal(r, old): // also a rule that the caller can only read
		case !rights.Allows(policy.Administer, r.GetRepositories()...):
			message := fmt.Sprintf("rule %s: %s is not admin of all of its repositories", r.GetName(), rights.Subject())
			return &policy.DeniedError{Message: message}
		case old != nil && !rights.Allows(policy.Administer, old.GetRepositories()...):
			return fmt.Errorf("rule %s: a rule of another admin has this name: choose another", FullName(r))
		}
		seen[FullName(r)] = true
		sizes[owner] += proto.Size(r)
	}
	for _, r := range given {
		if n := sizes[Project(r)]; n > limit && !proto.Equal(r, stored[FullName(r)]) {
			return fmt.Errorf("the rules for %s have %d bytes, at most %d are accepted", cmp.Or(Project(r), "several projects"), n, limit)
		}
	}
	return nil
}
