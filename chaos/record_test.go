package chaos

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTheRecordNamesEachFaultAndRule checks that RECORD.md lists every fault and invariant of TestChaos.
func TestTheRecordNamesEachFaultAndRule(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(harness.RepoPath("chaos/RECORD.md"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range faults() {
		names = append(names, f.name)
	}
	for _, rule := range slices.Concat(requiredInvariants, regionInvariants) {
		name, _, _ := strings.Cut(rule, " ") // "I6 answers" is part of I6
		names = append(names, name)
	}
	for _, name := range names {
		if !strings.Contains(string(text), "`"+name+"`") {
			t.Errorf("RECORD.md does not name %s", name)
		}
	}
}
