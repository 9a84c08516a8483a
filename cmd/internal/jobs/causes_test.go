package jobs

import (
	"os"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestACauseHidesOnlyItsConsequences(t *testing.T) {
	// A problem is node:job:ID.
	for problems, want := range map[string]string{
		"a:backup: a:gc: a:replica: a:store:store-missing b:store:store-missing b:audit:": "store-missing",
		"a:store:store a:backup:wrong-key a:webhooks:":                                    "store wrong-key webhooks",
		"a:backup: b:store-identity:same-store b:audit:":                                  "backup same-store",
		"a:backup: a:replica: b:store:store":                                              "backup replica store",
		"a:backup: a:replica: b:store:store-full":                                         "store-full",
		"a:store:store a:store-identity:layers-missing a:gc:bucket-settings":              "store layers-missing bucket-settings",
		"a:store-identity:layers-missing a:scrub: a:backup: a:replica:":                   "layers-missing backup replica",
		"a:replica-watch:deletion-held a:replica-watch: a:second-store:":                  "deletion-held replica-watch",
		"a:gc: a:region-stores:region-store a:backup:":                                    "region-store backup",
		"a:gc: a:replica: a:replica-watch:":                                               "gc replica",
	} {
		var all []*adminv1.JobHealth
		for text := range strings.FieldsSeq(problems) {
			parts := strings.Split(text, ":")
			all = append(all, describe(health.Status{Name: parts[1], Problems: []health.Problem{{Message: text, ID: parts[2]}}}, parts[0]))
		}
		group(all)
		var shown []string
		for _, r := range reportsOf(all) {
			if !r.GetSecondary() {
				shown = append(shown, r.GetId())
			}
		}
		if strings.Join(shown, " ") != want {
			t.Errorf("%s: got %q, want %q", problems, shown, want)
		}
	}
}

func TestEveryProcedureIsInTheManual(t *testing.T) {
	for _, c := range causes {
		page, anchor, _ := strings.Cut(c.procedure, "#")
		text, err := os.ReadFile("../../../deploy/docs/admin/" + page)
		if err != nil || !strings.Contains(strings.ToLower(string(text)), "# "+strings.ReplaceAll(anchor, "-", " ")) {
			t.Errorf("%s: %s does not exist (%v)", c.id, c.procedure, err)
		}
	}
}

func TestAJobExplainsItsHealthCheckWhateverTheText(t *testing.T) {
	for name, want := range map[string]string{"a": "certificate", "b": ""} {
		job := describe(health.Status{Name: "certificates", Problems: []health.Problem{{Message: "expires in 59m"}}}, "a")
		check := &adminv1.Check{Name: "certificate", Detail: "expires in 1h"}
		ExplainChecks(&adminv1.NodeStatus{Name: name, Checks: []*adminv1.Check{check}}, []*adminv1.JobHealth{job})
		if check.GetResource() != want {
			t.Errorf("node %s: got %v, want the resource %q", name, check, want)
		}
	}
}
