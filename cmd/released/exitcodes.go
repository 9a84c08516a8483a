package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// scriptFiles has the commands whose exit codes are compared, and the files that they read.
//
//go:embed script
var scriptFiles embed.FS

// exitUsage is the exit code of a command or flag that a release lacks.
const exitUsage = 2

// script runs commands in a copy of scriptFiles, which also holds the node's configuration and data.
type script struct{ dir string }

// exit is the outcome of one command.
type exit struct {
	command string
	code    int
}

// compareExitCodes runs the script on a node of the release. It then upgrades the node, and repeats the script with the released
// CLI. After finalizing, it repeats the script with both CLIs.
func compareExitCodes(ctx context.Context, released, current binary) (result, error) {
	r := result{kind: "exit code"}
	dir, err := os.MkdirTemp("", "released-")
	if err != nil {
		return r, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := os.CopyFS(dir, scriptFiles); err != nil {
		return r, err
	}
	s := script{filepath.Join(dir, "script")}
	auth := fmt.Sprintf("auth: {htpasswd: {realm: test, path: %q}}\n", filepath.Join(s.dir, "htpasswd"))
	var before []exit
	err = released.serveIn(ctx, s.dir, auth, func(n node) (err error) {
		before, err = s.record(ctx, released, n)
		return err
	})
	if err != nil {
		return r, err
	}
	err = current.serveIn(ctx, s.dir, auth, func(node) error {
		return errors.Join(
			s.require(ctx, released, "status --wait 50s"),
			s.repeat(ctx, released, before, &r),
			s.require(ctx, current, "cluster finalize"),
			s.repeat(ctx, released, before, &r),
			s.repeat(ctx, current, before, &r),
		)
	})
	return r, err
}

// record fills the registry of a release, and returns the exit codes of the commands that the release has.
func (s script) record(ctx context.Context, released binary, n node) ([]exit, error) {
	if err := errors.Join(s.require(ctx, released, "status --wait 50s"), n.pushIndex(ctx)); err != nil {
		return nil, err
	}
	if _, err := s.runFile(ctx, released, "setup.txt"); err != nil {
		return nil, err
	}
	return s.runFile(ctx, released, "commands.txt")
}

// runFile runs each line of a file. A usage error is an error, unless the release lacks the command.
func (s script) runFile(ctx context.Context, cli binary, name string) (exits []exit, err error) {
	text, err := os.ReadFile(filepath.Join(s.dir, name))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		command := strings.TrimSpace(line)
		if strings.HasPrefix(command, "#") {
			continue
		}
		code, stderr, err := s.run(ctx, cli, command)
		switch {
		case err != nil:
			return nil, err
		case code != exitUsage:
			exits = append(exits, exit{command, code})
		case !strings.Contains(stderr, "unknown") && !strings.Contains(stderr, "no verb"): // the wording depends on the release
			return nil, fmt.Errorf("%s: %s: %s", name, command, stderr)
		}
	}
	return exits, nil
}

// repeat runs the recorded commands, and adds their exit codes to r.
func (s script) repeat(ctx context.Context, cli binary, before []exit, r *result) error {
	for _, e := range before {
		code, _, err := s.run(ctx, cli, e.command)
		if err != nil {
			return err
		}
		r.add(fmt.Sprintf("%d of `pontoon %s`, which now exits with %d", e.code, e.command, code), code == e.code)
	}
	return nil
}

// require runs a command that must succeed.
func (s script) require(ctx context.Context, cli binary, command string) error {
	code, stderr, err := s.run(ctx, cli, command)
	if err == nil && code != 0 {
		return fmt.Errorf("%s %s: exit code %d: %s", cli, command, code, stderr)
	}
	return err
}

func (s script) run(ctx context.Context, cli binary, command string) (code int, stderr string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := cli.command(ctx, strings.Fields(command)...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Env, "REGISTRY_CONFIGURATION_PATH=config.yml")
	out, err := cmd.Output()
	if err == nil || onlyHostFindings(out) {
		return 0, "", nil
	}
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.Exited() {
		return failed.ExitCode(), string(failed.Stderr), nil
	}
	return 0, "", fmt.Errorf("run %s %s: %w", cli, command, err)
}

// onlyHostFindings reports whether out is a report of `pontoon doctor` that fails only because of the machine or its load.
func onlyHostFindings(out []byte) (found bool) {
	var report struct {
		Findings []struct{ Level, Check string }
	}
	_ = json.Unmarshal(out, &report) // other output has no findings
	for _, f := range report.Findings {
		switch {
		case f.Level == "ok" || f.Level == "note":
		case slices.Contains([]string{"fsync", "disk", "data", "limits", "clock"}, f.Check):
			found = true
		default:
			return false
		}
	}
	return found
}

// pushIndex pushes an empty index as shop/app:v1.
func (n node) pushIndex(ctx context.Context) error {
	const mediaType = "application/vnd.oci.image.index.v1+json"
	body := strings.NewReader(`{"schemaVersion":2,"mediaType":"` + mediaType + `","manifests":[]}`)
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+registryListener+"/v2/shop/app/manifests/v1", body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", mediaType)
	req.SetBasicAuth("ann", "secret")
	res, err := n.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusCreated {
		return fmt.Errorf("push shop/app:v1: %s", res.Status)
	}
	return nil
}
