package jobs

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryRowSaysWhatItsJobDoesDuringBothPauses(t *testing.T) {
	for name, row := range table {
		switch {
		case row.restored == 0 || row.outdated == 0:
			t.Errorf("%s: end its row in table.go with two rules from pause.go", name)
		case row.restored > waits:
			t.Errorf("%s: the rule after a restore must be runs, partly or waits", name)
		case row.restored > row.outdated:
			t.Errorf("%s: a job that pauses after a restore must also pause in an outdated cluster", name)
		}
	}
}

func TestTheManualListsExactlyThePausedJobs(t *testing.T) {
	const path = "deploy/docs/reference/restored-state.md"
	page, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	listed := regexp.MustCompile("(?m)^\\| `[a-z-]+` \\| \\w+ \\| \\w+ \\|").FindAllString(string(page), -1)
	words := map[pauseRule]string{runs: "runs", partly: "partly", waits: "waits"}
	for name, row := range table {
		if row.restored == runs && row.outdated == runs {
			continue
		}
		want := fmt.Sprintf("| `%s` | %s | %s |", name, words[row.restored], words[min(row.outdated, waits)])
		if i := slices.Index(listed, want); i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		} else {
			t.Errorf("add this row to %s:\n%s %s. |", path, want, row.description)
		}
	}
	for _, row := range listed {
		t.Errorf("delete this row from %s:\n%s", path, row)
	}
}

func TestEachConditionStopsItsJobs(t *testing.T) {
	names := strings.Fields("acme backup gc region-backups replica scans scrub trash verification webhooks without-row")
	for _, test := range []struct {
		change  func(*State)
		stopped string
	}{
		{func(*State) {}, ""},
		{func(s *State) { s.Resumed = false }, "scans"},
		{func(s *State) { s.Current = false }, "backup gc region-backups replica scans scrub trash webhooks without-row"},
		{func(s *State) { s.Compared = false }, "region-backups scans trash webhooks without-row"},
		{func(s *State) { s.Guest = true }, "region-backups replica"},
		{func(s *State) { s.Unrecorded = true }, "scans webhooks without-row"},
		{func(s *State) { s.MayBackUp = false }, "backup region-backups"},
		{func(s *State) { s.MayReplicate = false }, "replica"},
	} {
		state := State{Resumed: true, Current: true, Compared: true, MayBackUp: true, MayReplicate: true}
		test.change(&state)
		stopped := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return MayRun(name, state) })
		if got := strings.Join(stopped, " "); got != test.stopped {
			t.Errorf("%+v stops %q, want %q", state, got, test.stopped)
		}
	}
}
