package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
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

func TestAPolicyWarnsOfACacheThatItDoesNotProtect(t *testing.T) {
	f := newTrashFixture(t)
	f.applyCache("**")
	for _, denies := range []bool{false, true} {
		rule := &metav1.Requirement{Name: "signed", Repositories: []string{"**"}, RefusePulls: denies}
		err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			warnings, _, err := policyWarnings(v, "", &metav1.VerdictPolicy{Requirements: []*metav1.Requirement{rule}})
			if (len(warnings) == 0) != denies {
				t.Errorf("%v: got %q", rule, warnings)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
