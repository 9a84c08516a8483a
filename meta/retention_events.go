package meta

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// changedRules returns the old and the new value of each rule that differs between two lists.
func changedRules(before, after []*metav1.RetentionRule) (changed []*metav1.RetentionRule) {
	removed := map[string]*metav1.RetentionRule{}
	for _, rule := range before {
		removed[retention.FullName(rule)] = rule
	}
	for _, rule := range after {
		if proto.Equal(rule, removed[retention.FullName(rule)]) {
			delete(removed, retention.FullName(rule))
		} else {
			changed = append(changed, rule)
		}
	}
	for _, rule := range before {
		if removed[retention.FullName(rule)] != nil {
			changed = append(changed, rule)
		}
	}
	return changed
}

// changedPatterns returns the sorted patterns of the repositories that a change of a retention policy applies to. Each gets
// an event, by which the auditors of a project find the change. The schedule and its limit apply to the policy's whole scope.
func changedPatterns(scope string, rules []*metav1.RetentionRule, settingsChanged bool) (patterns []string) {
	for _, rule := range rules {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	slices.Sort(patterns)
	patterns = slices.Compact(patterns)
	if settingsChanged || len(patterns) == 0 || len(patterns) > maxStep || slices.Contains(patterns, scope) {
		return []string{scope}
	}
	return patterns
}
