package clienttools

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Program runs an external client with its own home directory.
type Program struct {
	Path string
	Home string
	Env  []string
}

// NewProgram returns the named program with an empty home directory and no logins.
func NewProgram(t testing.TB, name string) Program {
	t.Helper()
	home, err := os.MkdirTemp("", "chaos-") // short, because podman limits the length of its runroot
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	auth := filepath.Join(home, "auth.json")
	if err := os.WriteFile(auth, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	return Program{Path: harness.RequireProgram(t, name), Home: home, Env: append(os.Environ(),
		"HOME="+home, "XDG_RUNTIME_DIR="+home, "TMPDIR="+home, "REGISTRY_AUTH_FILE="+auth)}
}

// Run runs the program and returns its trimmed standard output. An error includes the end of its standard error.
func (p Program) Run(ctx context.Context, args ...string) (string, error) {
	within := 3 * time.Minute
	if harness.Long { // a 1 GiB layer, concurrently with eight other clients
		within = 10 * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.Path, args...)
	cmd.Env, cmd.Dir = p.Env, p.Home
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", filepath.Base(p.Path), err, LastLines(stderr.Bytes(), 3))
	}
	return strings.TrimSpace(string(out)), nil
}

// LastLines returns the last n lines of the output, joined into one line.
func LastLines(out []byte, n int) string {
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], " / ")
}
