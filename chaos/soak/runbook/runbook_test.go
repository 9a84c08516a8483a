package runbook_test

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/runbook"
)

// TestTheRunbookExplainsEachSymptom triggers the cause of each row in the troubleshooting table, and verifies that the
// row's command prints the documented text.
func TestTheRunbookExplainsEachSymptom(t *testing.T) {
	t.Parallel()
	for _, row := range docpage.Read(t, runbook.TroubleshootingPage).Table("symptom") {
		symptom, command, words := row[0], row[1], row[2]
		runbook.RunAtSite(t, symptom, func(s *runbook.Site) {
			m, ok := runbook.Symptoms()[symptom]
			if !ok {
				s.T.Fatal("no scenario")
			}
			h := s.Hosts[0]
			m.Setup(s)
			if out, said := h.Prints(command, words); said && !m.MayOccurWithoutCause {
				s.T.Fatalf("`%s` prints %q on a healthy cluster:\n%s", command, words, out)
			}
			m.Cause(s, h)
			s.Hosts[0].WaitForOutput(command, words)
		})
	}
}

func TestRunbookPlannedMaintenance(t *testing.T) { runbook.PlannedTasks().Run(t) }

func TestTheRunbookHasAProcedureForEachLoss(t *testing.T) { runbook.RunLosses(t) }
