package admin

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAPolicyWarnsOfAScannerWithUnknownCoverage(t *testing.T) {
	gate := &metav1.Gate{Repositories: []string{"a/**"}}
	for scanner, want := range map[*metav1.Scanner]bool{
		{Program: "Trivy 0.70.0"}:                           false,
		{Program: "Trivy v0.70.0"}:                          true,
		{Program: "Clair", Repositories: []string{"a/app"}}: true,
		{Program: "Clair", Repositories: []string{"b/**"}}:  false,
	} {
		if got := coverageWarning(gate, []*metav1.Scanner{scanner}); (got != "") != want {
			t.Errorf("%v: got %q", scanner, got)
		}
	}
}
