package chaos

import (
	"os"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTheRecordNamesEachFaultAndRule that TestChaos has.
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
	for _, rule := range required {
		name, _, _ := strings.Cut(rule, " ") // I6 answers is a part of I6
		names = append(names, name)
	}
	for _, name := range names {
		if !strings.Contains(string(text), "`"+name+"`") {
			t.Errorf("RECORD.md does not name %s", name)
		}
	}
}
