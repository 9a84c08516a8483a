package docs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
)

func TestTheAlertsPassTheirUnitTests(t *testing.T) {
	t.Parallel()
	harness.Must(t, harness.RunCommand(harness.RequireProgram(t, "promtool"), "check", "rules", "--lint-fatal", promtest.RulesDir+"/alerts.yml"))
	_, err := clienttools.NewProgram(t, "promtool").Run(t.Context(), "test", "rules", promtest.RulesDir+"/alerts_test.yml") // takes 10 s of CPU
	harness.Must(t, err)
	cases := docpage.Read(t, promtest.RulesDir+"/alerts_test.yml").Text
	for _, r := range promtest.ShippedAlerts(t) {
		if !strings.Contains(cases, fmt.Sprintf("alertname=%q, severity=%q", r.Alert, r.Labels["severity"])) {
			t.Errorf("no unit test fires %s", promtest.AlertName(r.Alert, r.Labels["severity"]))
		}
	}
}
