package e2e

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// timeout limits every command and wait. It is several times what a busy machine needs.
const timeout = 20 * time.Minute

const deploy = "../../../deploy"

// TestMain runs the registry client instead of the tests if the program was started in the client's pod.
func TestMain(m *testing.M) {
	if os.Getenv("E2E_CLIENT") == "" {
		os.Exit(m.Run())
	}
	if err := runClient(os.Getenv("E2E_CLIENT")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// shell runs scripts in a temporary folder, without the user's configuration. The folder has a link to deploy/.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T) *shell {
	s := &shell{t: t, dir: t.TempDir()}
	s.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "REGISTRY_AUTH_FILE=" + s.dir + "/.docker/config.json"}
	target, err := filepath.Abs(deploy)
	s.must(err)
	s.must(os.Symlink(target, s.dir+"/deploy"))
	return s
}

func (s *shell) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// command returns a command for a script. Canceling ctx kills the script's processes.
func (s *shell) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-ec", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.dir, s.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// try runs a script and returns its trimmed standard output. The error includes all output.
func (s *shell) try(stdin io.Reader, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout) // t.Context has ended in cleanups
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := s.command(ctx, script)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s\n%w\n%s%s", script, err, &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

func (s *shell) run(script string) string {
	s.t.Helper()
	return s.pipe(nil, script)
}

func (s *shell) pipe(stdin io.Reader, script string) string {
	s.t.Helper()
	out, err := s.try(stdin, script)
	s.must(err)
	return out
}

// await repeats a script until it succeeds.
func (s *shell) await(script string) {
	s.t.Helper()
	for tick, end := time.Tick(2*time.Second), time.Now().Add(timeout); ; <-tick {
		if _, err := s.try(nil, script); err == nil || time.Now().After(end) {
			s.must(err)
			return
		}
	}
}

// expect fails the test unless a script prints want.
func (s *shell) expect(script, want string) {
	s.t.Helper()
	if got := s.run(script); got != want {
		s.t.Errorf("%s\ngot  %s\nwant %s", script, got, want)
	}
}

func (s *shell) write(name, text string) {
	s.t.Helper()
	s.must(os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

func (s *shell) read(name string) string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, name))
	s.must(err)
	return string(text)
}

// guide returns the nth block of commands in a section of the Kubernetes guide.
func (s *shell) guide(heading string, n int) string {
	s.t.Helper()
	return s.block("kubernetes.md", heading, "sh", n)
}

const operationsPage = "kubernetes-operations.md"

// operation returns the nth block of commands in a section of the guide to operations.
func (s *shell) operation(heading string, n int) string {
	s.t.Helper()
	return s.block(operationsPage, heading, "sh", n)
}

// block returns the nth code block of a language in a section of a page in deploy/docs/admin.
func (s *shell) block(page, heading, language string, n int) string {
	s.t.Helper()
	_, section, _ := strings.Cut(s.read("deploy/docs/admin/"+page), "## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	blocks := regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(section, -1)
	if n >= len(blocks) {
		s.t.Fatalf("%s: section %q has %d %s blocks", page, heading, len(blocks), language)
	}
	return blocks[n][1]
}

// quote quotes a word for the shell.
func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
