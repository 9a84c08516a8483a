package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// CLI runs a pontoon command against the node's admin socket and returns its standard output.
func (n *Node) CLI(args ...string) (string, error) { return n.runCLI(nil, args...) }

// runCLI is CLI with additional environment variables.
func (n *Node) runCLI(env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(n.T), append(args, "--config", n.ConfigFile)...)
	cmd.Env = append(cmd.Environ(), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("pontoon %s on %s: %w: %s", strings.Join(args, " "), n.Name, err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}

// MustCLI is CLI for a command that must succeed.
func (n *Node) MustCLI(args ...string) string {
	n.T.Helper()
	out, err := n.CLI(args...)
	Must(n.T, err)
	return out
}

// DecodeCLI runs a command with -o json and decodes its output.
func (n *Node) DecodeCLI(into any, args ...string) {
	n.T.Helper()
	Must(n.T, json.Unmarshal([]byte(n.MustCLI(append(args, "-o", "json")...)), into))
}

// WaitForOutput repeats a read-only command until its output contains the words.
func (n *Node) WaitForOutput(words string, args ...string) {
	n.T.Helper()
	Eventually(n.T, time.Minute, fmt.Sprintf("%v to say %q", args, words), func() error {
		out, err := n.CLI(args...)
		if strings.Contains(out, words) {
			return nil
		}
		Sleep(n.T.Context(), 500*time.Millisecond)
		return errors.Join(err, errors.New(out))
	})
}

// MeasureCLI runs a command like CLI, and returns its combined output and its peak memory in bytes.
func (n *Node) MeasureCLI(args ...string) (out string, peak int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(n.T), append(args, "--config", n.ConfigFile)...)
	all, err := cmd.CombinedOutput()
	if usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		peak = usage.Maxrss << 10
	}
	return strings.TrimSpace(string(all)), peak, err
}

// Doctor runs "pontoon doctor" and returns its warnings and problems as "level check nodes text". It fails the test if the
// exit code or the overall result does not match them.
func (n *Node) Doctor() (lines []string) {
	n.T.Helper()
	cmd := exec.CommandContext(n.T.Context(), Binary(n.T), "doctor", "-o", "json", "--config", n.ConfigFile)
	out, _ := cmd.CombinedOutput()
	var report struct {
		Verdict  string
		Findings []struct {
			Level, Check, Text string
			Nodes              []string
		}
	}
	if err := json.Unmarshal(out, &report); err != nil {
		n.T.Fatalf("doctor on %s: %v: %s", n.Name, err, out)
	}
	worst := "ok"
	for _, f := range report.Findings {
		if f.Level == "warning" || f.Level == "problem" {
			worst, lines = f.Level, append(lines, fmt.Sprintf("%s %s %s %s", f.Level, f.Check, strings.Join(f.Nodes, ","), f.Text))
		}
	}
	if code := cmd.ProcessState.ExitCode(); report.Verdict != worst || code != map[string]int{"warning": 6, "problem": 1}[worst] {
		n.T.Fatalf("doctor on %s exited with %d: %s", n.Name, code, out)
	}
	return lines
}

// Audit runs "pontoon audit" and returns its output, also on failure. The timeout is long because the log of a long run
// takes minutes to read.
func (n *Node) Audit(args ...string) (out []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	out, err = exec.CommandContext(ctx, Binary(n.T), append([]string{"audit", "--config", n.ConfigFile}, args...)...).Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("pontoon audit %v on %s: %w: %s", args, n.Name, err, exit.Stderr)
	}
	return out, err
}

// VerifyAudit runs "pontoon audit verify" and returns the problems that it reports. It retries while the result is only
// incomplete.
func (n *Node) VerifyAudit() error {
	out, err := n.Audit("verify")
	for tries := 0; IsIncompleteAudit(err) && tries < 3; tries++ {
		time.Sleep(time.Second)
		out, err = n.Audit("verify")
	}
	if err == nil {
		return nil
	}
	faults := slices.DeleteFunc(slices.Collect(bytes.Lines(out)), func(line []byte) bool { return bytes.HasPrefix(line, []byte("loss: ")) })
	return fmt.Errorf("%w%.4000s", err, bytes.Join(faults, nil))
}

// IsIncompleteAudit reports whether "pontoon audit" failed only because its result is incomplete (exit code 5).
func IsIncompleteAudit(err error) bool {
	exit := new(exec.ExitError)
	return errors.As(err, &exit) && exit.ExitCode() == 5
}

// VerifyStoreAndAudit runs "pontoon gc verify" and verifies the audit log, which must contain the actions.
func (n *Node) VerifyStoreAndAudit(actions ...string) {
	n.T.Helper()
	n.MustCLI("gc", "verify")
	for _, action := range actions {
		n.WaitForOutput(action, "audit", "--action", action)
	}
	Must(n.T, n.VerifyAudit())
}

// TakeOwnership moves the store's ownership marker from the cluster that holds it to this node's cluster.
func (n *Node) TakeOwnership() (string, error) {
	out, err := n.CLI("gc", "status", "--output", "json")
	if err != nil {
		return "", err
	}
	var status struct {
		Mark struct {
			Held    bool   `json:"held"`
			Cluster string `json:"cluster"`
		} `json:"mark"`
	}
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		return "", fmt.Errorf("decode gc status of %s: %w: %s", n.Name, err, out)
	}
	if status.Mark.Held || status.Mark.Cluster == "" {
		return "", fmt.Errorf("%s should not own the bucket yet: %s", n.Name, out)
	}
	for range 10 { // a sweep by the current owner may rewrite the marker in between, which fails the command
		if out, err = n.CLI("gc", "adopt", "--from", status.Mark.Cluster, "--yes"); err == nil || !strings.Contains(err.Error(), "changed in the meantime") {
			break
		}
	}
	return out, err
}

// ApplyPolicy applies a signature and vulnerability policy and returns the command's output.
func (n *Node) ApplyPolicy(policy string) string {
	n.T.Helper()
	path := filepath.Join(n.T.TempDir(), "verdicts.yml")
	ReplaceFile(n.T, path, policy)
	return n.MustCLI("verdict", "policy", "apply", path, "--yes")
}

// RetentionFile writes retention rules to a temporary file and returns its path.
func RetentionFile(t testing.TB, rules string) string {
	file := filepath.Join(t.TempDir(), "retention.yml")
	ReplaceFile(t, file, rules)
	return file
}

// SetRetention applies retention rules.
func (n *Node) SetRetention(rules string) {
	n.T.Helper()
	n.MustCLI("retention", "set", RetentionFile(n.T, rules), "--yes")
}

// ExpectTrashExpiry pushes and deletes an image in the project "brief" (see ShortTrashConfig), and collects garbage until
// the bucket holds exactly what it held before.
func (n *Node) ExpectTrashExpiry(b *Bucket, flags ...string) {
	t, ctx := n.T, n.T.Context()
	t.Helper()
	before, err := Digests(ctx, b)
	Must(t, err)
	needed := map[string]int64{}
	for digest := range before {
		needed[digest] = 0
	}
	n.PushSmall("brief/app", "short")
	if CheckContents(ctx, b, needed) == nil {
		t.Fatal("the push took no space")
	}
	n.MustCLI("repo", "remove", "brief/app", "--yes")
	Eventually(t, 2*time.Minute, "the window to end", func() error {
		Sleep(ctx, time.Second)
		if out, err := n.CLI("trash", "list"); err != nil || strings.Contains(out, "brief/app") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	Eventually(t, 2*time.Minute, "the bytes to leave the bucket", func() error {
		Sleep(ctx, time.Second)
		_, err := n.CLI(append([]string{"gc", "run", "--wait"}, flags...)...)
		return errors.Join(err, CheckContents(ctx, b, needed))
	})
}

// FinalizeUpgrade raises the command version. It retries, because a node that is ready may not have announced its release
// yet.
func FinalizeUpgrade(t testing.TB, n *Node) {
	t.Helper()
	Eventually(t, 30*time.Second, "the upgrade is finalized", func() error {
		_, err := n.CLI("cluster", "finalize")
		return err
	})
}

// Event is one line of "pontoon events -o json".
type Event struct{ ID, Action, Repository, Tag string }

// ParseEvents decodes the output of "pontoon events -o json", skipping lines that are not JSON.
func ParseEvents(text string) (all []Event) {
	for line := range strings.Lines(text) {
		if l := (Event{}); json.Unmarshal([]byte(line), &l) == nil {
			all = append(all, l)
		}
	}
	return all
}

// ExpectDiagnosis waits until Doctor returns a line for each pattern and no other lines. A pattern that starts with ? is
// optional. Lines about the speed of the disk and the limit of open files are ignored, because they depend on the machine.
func (n *Node) ExpectDiagnosis(patterns ...string) {
	n.T.Helper()
	if slices.ContainsFunc(patterns, func(p string) bool { return strings.HasPrefix(p, "problem") }) {
		patterns = append(slices.Clone(patterns), `?\w+ job `) // Which jobs a problem has made fail so far depends on timing.
	}
	Eventually(n.T, time.Minute, "doctor on "+n.Name, func() error {
		lines := n.Doctor()
		rest := slices.Clone(lines)
		for _, p := range append([]string{`?\w+ fsync \S+ median`, `?warning limits`}, patterns...) {
			p, optional := strings.CutPrefix(p, "?")
			matches := regexp.MustCompile("^" + p).MatchString
			if !optional && !slices.ContainsFunc(lines, matches) {
				return fmt.Errorf("no line is %q:\n%s", p, strings.Join(lines, "\n"))
			}
			rest = slices.DeleteFunc(rest, matches)
		}
		if len(rest) > 0 {
			return fmt.Errorf("it also says:\n%s", strings.Join(rest, "\n"))
		}
		n.T.Logf("doctor on %s:\n%s", n.Name, strings.Join(lines, "\n"))
		return nil
	})
}
