package console

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestARuleShowsWhetherItFailsClosed(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "v1")
	for revision, want := range [][]string{{"Fails open", "passes unscanned"}, {"Fails closed", "Every platform of the image must be scanned"}} {
		s.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{
			Revision: uint64(revision),
			Policy: &metav1.VerdictPolicy{Gates: []*metav1.Gate{
				{Name: "clean", Repositories: []string{"shop/**"}, Severity: metav1.Severity_SEVERITY_HIGH, DenyUnscanned: revision == 1},
			}},
		}}})
		s.get(shopApp.SecurityURL("v1")).has(want...)
	}
}
