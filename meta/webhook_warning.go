package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// WebhookWarning returns a warning if a webhook subscribes to an action that its repositories exclude, and otherwise "".
func WebhookWarning(repositories string, actions []string) string {
	wantsAlerts := slices.Contains(actions, AnomalyAction) || slices.Contains(actions, "anomaly")
	if !wantsAlerts || policy.Covers([]string{repositories}, policy.Everything) {
		return ""
	}
	return "it never receives " + AnomalyAction + ", which is sent only to webhooks for the repositories **"
}
