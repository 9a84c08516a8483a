package doctor

import (
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestProblemsOfScansAreWarnings(t *testing.T) {
	const text = "scanner trivy: 100% of something"
	got := diagnoseStatus(&adminv1.GetStatusResponse{Advice: []string{"a quota", text}, ScanAdvice: []string{text}}).report().GetFindings()
	if len(got) != 1 || got[0].GetLevel() != LevelWarning || got[0].GetCheck() != "scan" || got[0].GetText() != text {
		t.Errorf("got %v", got)
	}
}
