package admin

import (
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// exemptionWarnings reports an exemption that may have no effect, or that shortens an existing exemption.
func (v callerView) exemptionWarnings(e *metav1.Exemption) []string {
	if e.GetUntil() == 0 {
		return nil
	}
	warnings, pattern := v.otherPackageWarnings(e), e.GetRepositories()
	review := policyReview{callerView: v, deadline: time.Now().Add(thoroughTimeout)}
	if pattern != policy.ProjectPattern(firstComponent(pattern)) && review.matchesNothing(pattern) {
		warnings = append(warnings, noMatchWarning+": "+pattern)
	}
	existing, _ := v.Exemptions(time.Now().UnixNano()) // the View retains a storage error
	for _, old := range existing {
		if old.GetName() == e.GetName() && old.GetRepositories() == pattern && old.GetUntil() > e.GetUntil() {
			warnings = append(warnings, "this shortens the exemption "+old.GetName()+", which was valid until "+
				time.Unix(0, old.GetUntil()).UTC().Format(time.RFC3339))
		}
	}
	return warnings
}
