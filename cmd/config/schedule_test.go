package config

import (
	"strings"
	"testing"
)

// The cases include a time zone without a schedule, which must not cause a panic.
func TestInvalidScheduleIsRejectedWithReason(t *testing.T) {
	for schedule, reason := range map[string]string{
		"TZ=UTC": "a time zone needs a schedule after it", "30 24 * * *": `hour "24"`, "CRON_TZ=Nowhere/Else @daily": "Nowhere/Else",
		"daily": ", @daily, ",
	} {
		for _, section := range []string{"gc", "backup"} {
			got := problems(t, "version: 0.1\n"+section+": {schedule: '"+schedule+"'}\n")
			if !strings.Contains(got, "p.yml:2: "+section+".schedule: got") || !strings.Contains(got, reason) {
				t.Errorf("%s %s: got %q", section, schedule, got)
			}
		}
	}
}
