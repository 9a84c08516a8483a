package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// limitWarnings reports the limits that the new rules exceed, and that would otherwise only show when a later change fails.
func (r policyReview) limitWarnings(members groups) (out []string) {
	var admins []string
	for _, rule := range r.shown.GetRules() {
		if policy.RoleHas(rule.GetRole(), policy.Administer) {
			admins = append(append(admins, rule.GetWho()...), members.expand(rule.GetWho())...)
		}
	}
	visible := r.reviewScope().covers
	for _, principal := range distinct(admins) {
		if r.pastDeadline() || len(out) == maxNamesInMessage {
			break
		}
		// A group or a login source represents a member to whom no other rules apply.
		if err := r.after.For(r.simulateLogin(r.accounts, principal), nil).CheckAdminLimit(visible); err != nil {
			out = append(out, err.Error())
		}
	}
	widened := namesOf(r.shown.GetRobots(), func(robot *metav1.Robot) bool {
		subject := policy.KindRobot + robot.GetName()
		return !r.pastDeadline() && len(r.before.Robot(subject).GetOwner()) == 0 && r.after.OwnerWidened(subject)
	})
	if len(widened) > 0 {
		out = append(out, fmt.Sprintf(
			"robots whose original permissions have more than 10 patterns, so that only admins of the whole projects, or of **, "+
				"can rotate or revoke their secrets (grant at most 10 patterns first to avoid this): %s", joinFirst(widened)))
	}
	return out
}

// trustsAnyGitHubEvent reports whether a robot has a mapping for GitHub Actions that does not restrict event_name. Events such as
// pull_request_target run on the default branch, and anybody who opens a pull request can trigger them.
func trustsAnyGitHubEvent(robot *metav1.Robot) bool {
	return slices.ContainsFunc(robot.GetTrust(), func(t *metav1.Trust) bool {
		claims := policy.ClaimsOf(t)
		events := claims["event_name"]
		return len(claims["repository_id"])+len(claims["repository_owner_id"]) > 0 && (len(events) == 0 ||
			slices.ContainsFunc(events, func(e string) bool {
				return strings.Contains(e, "*") && policy.MatchesTag([]string{e}, "pull_request_target")
			}))
	})
}
