package admin

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestUnknownCoverageNeedsNoWarningWhereTrivyScansToo(t *testing.T) {
	gate := &metav1.Gate{Repositories: []string{"a/**"}}
	for pattern, want := range map[string]bool{"**": false, "a/app": true} {
		scanners := []*metav1.Scanner{{Program: "Clair"}, {Program: "Trivy 0.70.0", Repositories: []string{pattern}}}
		if got := coverageWarning(gate, scanners); (got != "") != want {
			t.Errorf("%s: got %q", pattern, got)
		}
	}
}
