package meta

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// changedPatterns returns the sorted patterns of the repositories that a change of the retention policy applies to. Each gets
// an event, by which the auditors of a project find the change. The schedule and its limit apply to all repositories.
func changedPatterns(before, after *metav1.RetentionPolicy) (patterns []string) {
	removed := map[string]*metav1.RetentionRule{}
	for _, rule := range before.GetRules() {
		removed[rule.GetName()] = rule
	}
	for _, rule := range after.GetRules() {
		if proto.Equal(rule, removed[rule.GetName()]) {
			delete(removed, rule.GetName())
		} else {
			patterns = append(patterns, rule.GetRepositories()...)
		}
	}
	for _, rule := range removed { // sorted below
		patterns = append(patterns, rule.GetRepositories()...)
	}
	slices.Sort(patterns)
	patterns = slices.Compact(patterns)
	shared := before.GetSchedule() != after.GetSchedule() || before.GetApproveAbove() != after.GetApproveAbove()
	if shared || len(patterns) == 0 || len(patterns) > maxStep || slices.Contains(patterns, policy.Everything) {
		return []string{policy.Everything}
	}
	return patterns
}
