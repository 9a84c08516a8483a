package doctor

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnonymousPushesAreReportedUntilTheyAreForbidden(t *testing.T) {
	rule := &metav1.Rule{Name: "open", Who: []string{policy.Anonymous}, Role: "developer", Repositories: []string{"a/**"}}
	initial, open := policy.Compile(policy.Initial()), policy.Compile(&metav1.Policy{Rules: []*metav1.Rule{rule}})
	forbid := config.ProjectsConfig{ForbidAnonymousPush: true}
	for _, c := range []struct {
		got   findings
		warns bool
		want  string
	}{
		{diagnoseAnonymous(config.ProjectsConfig{}, true, initial), false, "projects.forbidanonymouspush"},
		{diagnoseAnonymous(config.ProjectsConfig{Personal: true}, true, initial), false, "any project admin"},
		{diagnoseAnonymous(forbid, true, initial), false, "no effect yet"},
		{diagnoseAnonymous(config.ProjectsConfig{}, true, open), true, "pushes to a/**"},
		{diagnoseAnonymous(forbid, true, open), true, "no effect yet"},
		{diagnoseAnonymous(forbid, false, initial), true, "requires no login"},
		{diagnoseAnonymous(forbid, true, open.WithAnonymousLimit(policy.AnonymousNoPush)), false, "require a login"},
	} {
		if len(c.got) != 1 || isWarningOrProblem(c.got[0]) != c.warns || !strings.Contains(c.got[0].String(), c.want) {
			t.Errorf("got %v, expected %q (warning: %v)", c.got, c.want, c.warns)
		}
	}
}
