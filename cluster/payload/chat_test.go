package payload

import (
	"slices"
	"strings"
	"testing"
)

func TestChatShowsNoChangedEvidenceCommand(t *testing.T) {
	const audit, list = "pontoon audit --actor ", "pontoon anomaly list"
	for command, want := range map[string]string{
		audit + "'user:a <b>'":               audit + "'user:a <b>'",
		audit + strings.Repeat("a", maxLine): list,
		audit + "'user:{{a}}'":               list,
		audit + "'user:a\tb'":                list,
	} {
		if _, lines := chatText(Message{Anomaly: &Anomaly{Evidence: command}}); !slices.Contains(lines, "Evidence: "+want) {
			t.Errorf("got %q, want the command %q", lines, want)
		}
	}
}
