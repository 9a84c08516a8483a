package cmd_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// qualifySetup creates a repository with three jobs. The job "fragile" fails until the file "fixed" exists.
const qualifySetup = `
git init -q
mkdir chaos
echo bin >.gitignore
printf 'before\n<!-- results -->\n<!-- end -->\nafter\n' >chaos/RECORD.md
printf 'good:\n\ttest "$(SIZE)$(ONLY)" = 2\n\t@echo "x_test.go:1: NOT RUN: a part"\nfragile:\n\ttest -e fixed\nendless:\n\ttail -f Makefile\n' >Makefile
commit`

func TestQualifyContinuesFromItsRecord(t *testing.T) {
	script, err := filepath.Abs("../.ci/qualify")
	if err != nil {
		t.Fatal(err)
	}
	// Reading the script makes go test repeat this test after the script changes.
	if _, err := os.ReadFile(script); err != nil {
		t.Fatal(err)
	}
	const functions = `
commit() { git add -A && git -c user.name=test -c user.email=test@example.com commit -qm change; }
qualify() { "$QUALIFY" fragile 'good SIZE=2'; echo "exit $?"; }
`
	dir := t.TempDir()
	for _, step := range []struct{ name, commands, want string }{
		{"set up", qualifySetup, `^$`},
		{"select a job", "ONLY=good qualify", `^make good.*\n +NOT RUN: a part\nmissing +make fragile\npassed .*\n1 of 2 .*\nexit 1`},
		{"continue after committing the record", "commit; qualify", `^make fragile.*\nfailed .*\npassed .*\n1 of 2 .*\nexit 1`},
		{"reject uncommitted code", "touch fixed; qualify", `^The files differ .*\nexit 2`},
		{"a change outdates results", "commit; LIMIT=0 qualify", `^missing .*\nmissing .*\n0 of 2 .*\nexit 1`},
		{"accept older results", "SINCE=HEAD~2 qualify", `^make fragile.*\npassed .*\npassed .*\n2 of 2 .*\nexit 0`},
		{"reject changes after all jobs have passed", "touch new; SINCE=HEAD~2 qualify; rm new", `^The files differ .*\nexit 2`},
		{"stop at the limit", `LIMIT=5 "$QUALIFY" endless || echo failure`, `\nout of time .*\n0 of 1 .*\nfailure`},
		{"generate the table", "cat chaos/RECORD.md",
			`^before\n<!--.*\n\n.*command.*\n.*\n.*endless.*out of time.*\n.*fragile.*passed.*\n.*good SIZE=2.*passed.*\n\n<!--.*\nafter\n$`},
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", functions+step.commands)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "QUALIFY=" + script}
		out, err := cmd.CombinedOutput()
		if err != nil || !regexp.MustCompile(step.want).Match(out) {
			t.Fatalf("%s: error %v, output:\n%s\nwant %s", step.name, err, out, step.want)
		}
	}
}
