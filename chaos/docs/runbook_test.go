package docs

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/runbook"
)

const runbookIndex = "README.md"

func TestRunbookEmergencyProcedures(t *testing.T) { runbook.Emergencies().Run(t) }

// TestThePagesOfTheRunbookHaveScenarios verifies that each runbook page has a test scenario, one or two valid commands,
// and a link in the index, and that each troubleshooting symptom has a scenario.
func TestThePagesOfTheRunbookHaveScenarios(t *testing.T) {
	t.Parallel()
	index, all := docpage.Read(t, filepath.Join(runbook.Dir, runbookIndex)), runbook.PlannedTasks()
	maps.Copy(all, runbook.Emergencies())
	files, err := os.ReadDir(runbook.Dir)
	if err != nil {
		t.Fatal(err)
	}
	var names, symptoms []string
	helps := map[string]string{}
	for _, file := range files {
		if file.Name() == runbookIndex {
			continue
		}
		name := strings.TrimSuffix(file.Name(), ".md")
		names = append(names, name)
		commands := runbook.ReadPage(t, name).Commands
		for _, part := range strings.FieldsFunc(strings.Join(commands, ";"), func(r rune) bool { return strings.ContainsRune(";&|", r) }) {
			if command := pageCommand.FindStringSubmatch(part); command != nil && !strings.HasPrefix(part, "install ") {
				if wrong := wrongCommand(t, helps, command); wrong != "" {
					t.Errorf("%s: `%s`: %s", file.Name(), part, wrong)
				}
			}
		}
		if n := len(commands); n < 1 || n > 2 {
			t.Errorf("%s has %d lines in sh blocks, want one or two", file.Name(), n)
		}
		if !strings.Contains(index.Text, "("+file.Name()+")") {
			t.Errorf("%s does not list %s", runbookIndex, file.Name())
		}
	}
	for _, row := range docpage.Read(t, runbook.TroubleshootingPage).Table("symptom") {
		symptoms = append(symptoms, row[0])
	}
	haveScenarios(t, names, all)
	haveScenarios(t, symptoms, runbook.Symptoms())
}

func haveScenarios[S any](t *testing.T, written []string, all map[string]S) {
	t.Helper()
	for _, name := range written {
		if _, ok := all[name]; !ok {
			t.Errorf("the runbook has %q, and no scenario tries it", name)
		}
	}
	for name := range all {
		if !slices.Contains(written, name) {
			t.Errorf("a scenario tries %q, which the runbook does not have", name)
		}
	}
}
