package docs

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
)

func TestTheAlertsPassTheirUnitTests(t *testing.T) {
	t.Parallel()
	promtool := harness.RequireProgram(t, "promtool")
	harness.Must(t, harness.RunCommand(promtool, "check", "rules", "--lint-fatal", promtest.RulesDir+"/alerts.yml"))
	// promtool evaluates every rule for 30 simulated hours, and waits for nothing. Its duration depends only on its share
	// of the CPU, so the timeout of go test is its only limit.
	cmd := exec.CommandContext(t.Context(), promtool, "test", "rules", promtest.RulesDir+"/alerts_test.yml")
	cmd.Env = append(cmd.Environ(), "GOGC=1000")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	cases := docpage.Read(t, promtest.RulesDir+"/alerts_test.yml").Text
	for _, r := range promtest.ShippedAlerts(t) {
		if !strings.Contains(cases, fmt.Sprintf("alertname=%q, severity=%q", r.Alert, r.Labels["severity"])) {
			t.Errorf("no unit test fires %s", promtest.AlertName(r.Alert, r.Labels["severity"]))
		}
	}
}
