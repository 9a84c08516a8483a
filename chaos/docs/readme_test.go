package docs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// makeStandIn replaces make for the documented commands. The test itself runs under make and bin/pontoon exists, so the
// script only checks that the target exists. The exception is the demo, which it runs once.
const makeStandIn = `#!/bin/sh
[ "$1" != demo ] || exec bin/pontoon demo --sample --once --addr 127.0.0.1:0
exec grep -q "^$1:" "%s/Makefile"
`

// TestTheBlocksOfTheReadmeRun runs every shell block of the README and the first tutorial, in order, in one shell that
// stops at the first failure. The working directory has the repository files that they mention, and port 5000 is replaced
// with a free port.
func TestTheBlocksOfTheReadmeRun(t *testing.T) {
	t.Parallel()
	addr := harness.FreeAddr(t)
	script := ""
	for _, page := range []string{harness.RepoPath("README.md"), harness.RepoPath("deploy/docs/tutorials/first-image.md")} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		script += shellScript(string(text), addr)
	}
	if strings.Count(script, "\n") < 10 {
		t.Fatalf("found too few shell blocks in the pages:\n%s", script)
	}

	dir := t.TempDir()
	root := harness.RepoPath(".")
	for _, name := range []string{"README.md", "deploy"} {
		if err := os.Symlink(filepath.Join(root, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	tools := filepath.Join(dir, "tools")
	for _, folder := range []string{"bin", "tools"} {
		if err := os.Mkdir(filepath.Join(dir, folder), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(harness.Binary(t), filepath.Join(dir, "bin", "pontoon")); err != nil {
		t.Fatal(err)
	}
	makeProgram := fmt.Sprintf(makeStandIn, root)
	if err := os.WriteFile(filepath.Join(tools, "make"), []byte(makeProgram), 0o755); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+tools+":"+filepath.Dir(harness.RequireProgram(t, "crane"))+":"+os.Getenv("PATH"))
	// Use a process group, so that background processes end with the test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) // normally no process is left
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), `"tags":["v1"]`) {
		t.Error("the first push is not listed")
	}
}

// shellScript joins the shell blocks of a page and replaces the registry's address with addr.
func shellScript(text, addr string) string {
	var script strings.Builder
	for _, block := range docpage.ShellBlock.FindAllStringSubmatch(text, -1) {
		script.WriteString(block[1])
	}
	return strings.ReplaceAll(script.String(), "127.0.0.1:5000", addr)
}

// TestTheShippedConfigIsAccepted verifies that deploy/config.yml is valid as shipped.
func TestTheShippedConfigIsAccepted(t *testing.T) {
	acceptConfig(t, harness.RepoPath("deploy/config.yml"))
}

// TestTheConfigsOnThePagesAreAccepted validates every yaml block as a complete file: a rules file if it has a rules
// section, and otherwise a configuration.
func TestTheConfigsOnThePagesAreAccepted(t *testing.T) {
	t.Parallel()
	found := 0
	for page, text := range pages(t) {
		if isLoginPage(page) {
			continue // their blocks are fragments, and docpage.ReadGuide checks that each is used
		}
		if slices.Contains(applyPages, page) {
			continue // TestTheExamplesOfApplyAreApplied applies their blocks
		}
		for _, block := range docpage.YAMLBlock.FindAllStringSubmatch(text, -1) {
			found++
			path := filepath.Join(t.TempDir(), "config.yml")
			if err := os.WriteFile(path, []byte(block[1]), 0o600); err != nil {
				t.Fatal(err)
			}
			switch {
			case strings.HasPrefix(block[1], "schedule:"), strings.Contains(block[1], "delete_replaced:"):
				acceptRules(t, path, "retention", "set")
			case strings.HasPrefix(block[1], "signers:"):
				// It refers to a key file. TestAPlantedDefectGoesFromPushToExemption applies it.
			case strings.HasPrefix(block[1], "vulnerability_policies:"):
				acceptRules(t, path, "policy", "apply")
			case accessSection.MatchString(block[1]):
				acceptRules(t, path, "access", "apply")
			case strings.HasPrefix(block[1], "rule_files:"), strings.HasPrefix(block[1], " "):
				// This is a Prometheus file or a fragment of a section. The page's own test checks it in context.
			default:
				if !strings.Contains(block[1], "version:") {
					harness.ReplaceFile(t, path, "version: 0.1\n"+block[1])
				}
				acceptConfig(t, path)
			}
		}
	}
	if found == 0 {
		t.Error("no page has a yaml block")
	}
}

var accessSection = regexp.MustCompile(`(?m)^(groups|rules|protect|robots):`)

// acceptRules validates a rules file. The command tries the socket only after the file is accepted, so a socket error
// means success.
func acceptRules(t *testing.T, path, noun, verb string) {
	t.Helper()
	out, _ := exec.CommandContext(t.Context(), harness.Binary(t), noun, verb, path, "--dry-run", "--socket", path+".sock").CombinedOutput()
	if !strings.Contains(string(out), path+".sock: ") {
		t.Errorf("%s is rejected:\n%s", path, out)
	}
}

// acceptConfig checks the syntax of a configuration, but not the resources that it refers to, and fails on any notice.
func acceptConfig(t *testing.T, path string) {
	t.Helper()
	binary := harness.Binary(t) // the build must not count toward the timeout
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, "config", "check", "--syntax-only", path).CombinedOutput()
	if err != nil || strings.Contains(string(out), "notice") {
		t.Errorf("%s is rejected, or accepted with notices: %v\n%s", path, err, out)
	}
}
