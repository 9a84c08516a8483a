package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// lockFixture runs the program against a lock service that checks for running processes at the moment of a release.
type lockFixture struct {
	adminv1connect.UnimplementedLockServiceHandler
	t        *testing.T
	dir      string
	renewal  atomic.Uint32 // the connect.Code of renewals, or 0
	release  atomic.Uint32 // the connect.Code of the next release, or 0
	released atomic.Bool
	overlap  atomic.Bool // a step was running at a release
	output   *bufio.Reader
}

// lockStep holds a file lock as long as it runs.
const lockStep = "exec 9>running; flock 9; echo started; exec sleep 100"

func newLockFixture(t *testing.T) *lockFixture {
	if testing.Short() {
		t.Skip("it starts processes: make test has it")
	}
	t.Parallel()
	f := &lockFixture{t: t}
	var err error
	f.dir, err = os.MkdirTemp("", "lock") // t.TempDir is too long for a socket
	f.must(err)
	t.Cleanup(func() { os.RemoveAll(f.dir) })
	f.must(os.WriteFile(filepath.Join(f.dir, "step"), []byte(lockStep), 0o600))
	listener, err := net.Listen("unix", filepath.Join(f.dir, "s"))
	f.must(err)
	_, handler := adminv1connect.NewLockServiceHandler(f)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return f
}

func (f *lockFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *lockFixture) AcquireLock(context.Context, *adminv1.AcquireLockRequest) (*adminv1.AcquireLockResponse, error) {
	return &adminv1.AcquireLockResponse{Token: 1}, nil
}

func (f *lockFixture) RenewLock(context.Context, *adminv1.RenewLockRequest) (*adminv1.RenewLockResponse, error) {
	if code := connect.Code(f.renewal.Load()); code != 0 {
		return nil, connect.NewError(code, errors.New("rejected"))
	}
	return &adminv1.RenewLockResponse{}, nil
}

func (f *lockFixture) ReleaseLock(context.Context, *adminv1.ReleaseLockRequest) (*adminv1.ReleaseLockResponse, error) {
	if code := connect.Code(f.release.Swap(0)); code != 0 {
		return nil, connect.NewError(code, errors.New("rejected"))
	}
	f.released.Store(true)
	if !f.stepEndsWithin("0") {
		f.overlap.Store(true)
	}
	return &adminv1.ReleaseLockResponse{}, nil
}

func (f *lockFixture) stepEndsWithin(seconds string) bool {
	return exec.Command("flock", "-w", seconds, filepath.Join(f.dir, "running"), "true").Run() == nil
}

// launch starts cmd in the fixture's directory. It writes to w, whose other end is r.
func (f *lockFixture) launch(cmd *exec.Cmd, r, w *os.File) {
	defer w.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr = f.dir, w, w
	f.must(cmd.Start())
	f.t.Cleanup(func() {
		r.Close()
		cmd.Process.Kill()
		cmd.Wait()
	})
	f.must(r.SetReadDeadline(time.Now().Add(scriptTimeout)))
	f.output = bufio.NewReader(r)
}

// start runs a script under the lock, and waits until its step has started.
func (f *lockFixture) start(ttl, script string) *exec.Cmd {
	r, w, err := os.Pipe()
	f.must(err)
	// The tests may run under nohup.
	cmd := exec.Command("env", "--default-signal", "pontoon", "lock", "acquire", "l", "--socket", "s", "--ttl", ttl, "--", "sh", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	f.launch(cmd, r, w)
	f.expect("started")
	return cmd
}

// expect reads the output up to a text.
func (f *lockFixture) expect(text string) {
	f.t.Helper()
	var got strings.Builder
	for !strings.HasSuffix(got.String(), text) {
		b, err := f.output.ReadByte()
		if err != nil {
			f.t.Fatalf("got %q and %v, expected %q", &got, err, text)
		}
		got.WriteByte(b)
	}
}

func (f *lockFixture) expectReleaseAfterStep() {
	f.t.Helper()
	if !f.released.Swap(false) || f.overlap.Load() {
		f.t.Fatalf("the lock was not released after the step (released during the step: %t)", f.overlap.Load())
	}
}

func TestLockIsReleasedAfterASignalHasStoppedAllDescendants(t *testing.T) {
	for name, c := range map[string]struct {
		signal syscall.Signal
		script string
	}{
		"child":           {syscall.SIGTERM, "sh step; true"},
		"background":      {syscall.SIGINT, "sh step & wait"},
		"own group":       {syscall.SIGHUP, "timeout 100 sh step; true"},
		"orphaned daemon": {syscall.SIGQUIT, "(setsid sh step &); exec sleep 100"},
		"ignores SIGTERM": {syscall.SIGTERM, "(trap '' TERM; sh step); true"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLockFixture(t)
			cmd := f.start("1h", c.script)
			f.must(cmd.Process.Signal(c.signal))
			cmd.Wait()
			f.expectReleaseAfterStep()
		})
	}
}

func TestLockRetriesItsReleaseAndKeepsTheExitCode(t *testing.T) {
	f := newLockFixture(t)
	f.release.Store(uint32(connect.CodeUnavailable))
	f.must(f.start("1h", "echo started").Wait())
	f.expectReleaseAfterStep()

	f.release.Store(uint32(connect.CodePermissionDenied))
	f.must(f.start("1h", "echo started").Wait())
	f.expect("may stay held until it expires")
}

func TestLockLetsAnInterruptedCommandCleanUp(t *testing.T) {
	f := newLockFixture(t)
	cmd := f.start("1h", "trap '/bin/echo cleaned; exit 9' TERM; sh step; true")
	f.must(cmd.Process.Signal(syscall.SIGTERM))
	f.expect("cleaned")
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 9 {
		t.Errorf("got %v, expected the command's exit code", err)
	}
	f.expectReleaseAfterStep()
}

func TestLockDoesNotInterruptACleanupThatHasBegun(t *testing.T) {
	f := newLockFixture(t)
	// The child stands for a cleanup that Ctrl-C has started. It ends when the script has received its own signal.
	cmd := f.start("1h", `mkfifo go; exec 8<>go; trap 'signaled=1' TERM; (echo started; read line <&8; sleep 0.2; echo cleaned) &
		until [ "$signaled" ]; do sleep 0.05; done; echo >&8; wait`)
	f.must(cmd.Process.Signal(syscall.SIGINT))
	f.expect("cleaned")
}

func TestLockLossStopsAllDescendants(t *testing.T) {
	for _, code := range []connect.Code{connect.CodeAborted, connect.CodeUnavailable} {
		t.Run(code.String(), func(t *testing.T) {
			f := newLockFixture(t)
			cmd := f.start("5s", "(trap '' TERM; setsid sh step); true")
			f.renewal.Store(uint32(code))
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exitConflict {
				t.Errorf("got %v, expected a conflict", err)
			}
			if !f.stepEndsWithin("0") {
				t.Error("the step is still running")
			}
		})
	}
}

func TestLockHolderThatCannotRenewLeavesNoDescendants(t *testing.T) {
	for sig, ttl := range map[syscall.Signal]string{syscall.SIGKILL: "1h", syscall.SIGSTOP: "5s"} {
		t.Run(sig.String(), func(t *testing.T) {
			f := newLockFixture(t)
			cmd := f.start(ttl, "timeout 100 sh step; true")
			f.must(syscall.Kill(-cmd.Process.Pid, sig))
			if !f.stepEndsWithin("60") {
				t.Error("the step is still running")
			}
		})
	}
}

// openShell starts an interactive shell on a pseudoterminal, and returns the keyboard.
func (f *lockFixture) openShell() io.Writer {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	f.must(err)
	master := os.NewFile(uintptr(fd), "ptmx")
	f.must(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	f.must(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	f.must(err)
	cmd := exec.Command("env", "--default-signal", "PS1=prompt:", "HISTFILE=", "LC_ALL=C", "L=pontoon lock acquire l --socket s --ttl 1h --",
		"bash", "--norc", "--noediting", "-i")
	cmd.Stdin, cmd.SysProcAttr = terminal, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	f.launch(cmd, master, terminal)
	f.expect("prompt:")
	return master
}

func TestLockLeavesTheTerminalToTheCommand(t *testing.T) {
	const ask = `sh -c 'echo token $PONTOON_LOCK_TOKEN; read x </dev/tty; echo got $x'`
	// A read of the terminal that is just being suspended could take the keys that are meant for the shell.
	askLater := strings.Replace(ask, ";", "; read x <p;", 1)
	// Each dialog alternates between keys and expected output.
	for name, dialog := range map[string][]string{
		"input":       {"$L " + ask + "\n", "token 1", "a\n", "got a"},
		"Ctrl-C":      {"$L sh -c 'sh step & wait'\n", "started", "\x03", ""},
		"Ctrl-Z":      {"mkfifo p; $L " + askLater + "\n", "token 1", "\x1a", "Stopped", "(echo >p &); fg\na\n", "got a"},
		"pipeline":    {"$L yes | (read y; read x </dev/tty; echo got $y$x)\n", "", "a\n", "got ya"},
		"script":      {"sh -c '$L head -1; read x; echo got $x'\n", "", "a\nb\n", "got b"},
		"shell":       {"$L env PS1=in$?: sh -i\n", "in0:", "sh step\n", "started", "\x03", "in0:", "exit\n", ""},
		"descriptors": {"$L sh -c 'cat <&3' 3<step\n", lockStep},
		"nohup":       {"nohup $L sh -c 'kill -HUP 0; exit 7'; echo code $?\n", "code 7"},
		"daemon":      {"mkfifo p q; $L sh -c '(read x <p; echo got $x >q) &'; echo a >p; cat q\n", "got a"},
		"no command":  {"$L ./absent\n", "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLockFixture(t)
			keyboard := f.openShell()
			for i := 0; i < len(dialog); i += 2 {
				io.WriteString(keyboard, dialog[i])
				f.expect(dialog[i+1])
			}
			f.expect("prompt:")
			f.expectReleaseAfterStep()
		})
	}
}
