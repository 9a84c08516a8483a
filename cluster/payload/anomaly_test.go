package payload

import (
	"strings"
	"testing"
)

func TestAnAlertHasItsSummaryAndEvidenceInEachFormatThatSupportsIt(t *testing.T) {
	m := Message{Action: "anomaly.alert", Summary: "robot:ci pulled a decoy", Anomaly: &Anomaly{Rule: "decoy", Evidence: "pontoon audit --actor robot:ci"}}
	for format, supported := range map[string]bool{CloudEvents: true, Slack: true, Teams: true, Distribution: false, Harbor: false} {
		_, body, err := Write(format, "", m)
		complete := strings.Contains(string(body), m.Summary) && strings.Contains(string(body), m.Anomaly.Evidence)
		if err != nil || Tells(format, m.Action) != supported || complete != supported {
			t.Errorf("%s: got %s, %v", format, body, err)
		}
	}
}
