package cli

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/audit"
)

// TestTheConsoleNamesEveryAction is here because the console may not import the audit log. Webhook events are actions too.
func TestTheConsoleNamesEveryAction(t *testing.T) {
	for _, language := range []string{"en", "zh"} {
		file := "../../../api/console/texts/" + language + "/events.txt"
		texts, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		unnamed, taken := append(audit.ActionsWith(admin.AuditActions()), "any", "push", "pull", "delete"), map[string]bool{}
		for _, line := range regexp.MustCompile(`(?m)^event\.name\.(\S+) = (.+)$`).FindAllStringSubmatch(string(texts), -1) {
			action, name := line[1], line[2]
			if !slices.Contains(unnamed, action) || taken[name] {
				t.Errorf("%s: %s is no action, or another action is also named %q", file, action, name)
			}
			unnamed, taken[name] = slices.DeleteFunc(unnamed, func(a string) bool { return a == action }), true
		}
		if len(unnamed) > 0 {
			t.Errorf("%s lacks event.name.ACTION for %v", file, unnamed)
		}
	}
}
