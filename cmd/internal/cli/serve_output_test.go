package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/demo"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// blockedWriter blocks every write until the test ends.
type blockedWriter chan struct{}

func (w blockedWriter) Write(p []byte) (int, error) { <-w; return len(p), nil }

func newBlockedWriter(t *testing.T) blockedWriter {
	u := make(blockedWriter)
	t.Cleanup(func() { close(u) })
	return u
}

// writeSingleNodeConfig writes the configuration of a single node into dir.
func writeSingleNodeConfig(t *testing.T, dir, registry string) (config string) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	config = filepath.Join(dir, "config.yml")
	body := fmt.Sprintf("version: 0.1\nhttp: {addr: %q, debug: {addr: none}}\ncluster: {datadir: %s/data, disk: {ballast: 0}}\n", registry, dir)
	if err := os.WriteFile(config, []byte(body), 0o600); err != nil {
		t.Fatal(err)
	}
	return config
}

// pushAndPull waits until the configured node is ready, and then pushes and pulls an image.
func pushAndPull(t *testing.T, config string) {
	t.Helper()
	s := &testNode{config: config}
	if _, err := s.run(t.Context(), "status", "--wait", "1m"); err != nil {
		t.Fatalf("it does not become ready: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	i, err := demo.NewImage("to a node whose log nobody reads")
	if err != nil {
		t.Fatal(err)
	}
	url, c := s.url(t), demo.NewClient()
	defer c.HTTP.CloseIdleConnections()
	for n := range 5 {
		tag := fmt.Sprintf("v%d", n)
		if err := errors.Join(c.Push(ctx, []string{url}, "some/image", tag, i), c.Pull(ctx, url, "some/image", tag, i)); err != nil {
			t.Fatal(err)
		}
	}
	if !demo.Probe(ctx, c.HTTP, url+"/readyz") {
		t.Error("it is not ready")
	}
}

// A node serves requests and shuts down although neither output stream is read.
func TestNodeServesAndStopsWithBlockedLog(t *testing.T) {
	config := writeSingleNodeConfig(t, socketDir(t), "127.0.0.1:0")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done, blocked := make(chan error, 1), newBlockedWriter(t)
	go func() {
		done <- run(ctx, []string{"serve", "--config", config}, stdio{strings.NewReader(""), blocked, blocked})
	}()
	pushAndPull(t, config)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(scriptTimeout); ; <-tick.C {
		status, _ := (&testNode{config: config}).run(ctx, "status")
		if strings.Contains(status, "log: the log has not been read for") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("an operator does not see it:\n%s", status)
		}
	}
	stop()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(scriptTimeout):
		t.Error("it does not end")
	}
}

// startPiped starts this program with one full pipe as both output streams. The pipe's reader is stalled or closed.
func startPiped(t *testing.T, readerClosed bool, args ...string) *exec.Cmd {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	if raw, err := w.SyscallConn(); err == nil { // grow the pipe as the process will (F_SETPIPE_SZ), where supported
		_ = raw.Control(func(fd uintptr) { _, _, _ = syscall.Syscall(syscall.SYS_FCNTL, fd, 1031, 1<<20) })
	}
	if err := w.SetWriteDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 2<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the pipe is not full: %v", err)
	}
	if readerClosed {
		_ = r.Close()
	}
	cmd := exec.CommandContext(t.Context(), "pontoon", args...)
	cmd.Stdout, cmd.Stderr = w, w
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	return cmd
}

func TestProcessServesAndExitsWithStalledOrClosedPipe(t *testing.T) {
	for name, c := range map[string]struct {
		gone bool
		end  syscall.Signal
		code int
	}{
		"stands still":              {end: syscall.SIGTERM},
		"has gone":                  {gone: true, end: syscall.SIGTERM},
		"stands still, and a crash": {end: syscall.SIGQUIT, code: 2}, // the Go runtime writes all stacks, as after a panic
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := writeSingleNodeConfig(t, socketDir(t), "127.0.0.1:0")
			cmd := startPiped(t, c.gone, "serve", "--config", config)
			pushAndPull(t, config)
			late := time.AfterFunc(scriptTimeout, func() { _ = cmd.Process.Kill() })
			defer late.Stop()
			if err := cmd.Process.Signal(c.end); err != nil {
				t.Fatal(err)
			}
			err := cmd.Wait()
			// On a busy machine the runtime may die while it writes the stacks. That also shows that it did not wait for the
			// reader.
			crashed := c.end == syscall.SIGQUIT && cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGSEGV
			if cmd.ProcessState.ExitCode() != c.code && !crashed {
				t.Errorf("it ended with %v, want code %d", err, c.code)
			}
		})
	}
}

// serve exits with its own code. Other commands end when their reader does, as a shell expects.
func TestOnlyServeSurvivesBrokenPipe(t *testing.T) {
	var exit *exec.ExitError
	if err := startPiped(t, true, "serve", "--config", "/nowhere.yml").Wait(); !errors.As(err, &exit) || exit.ExitCode() != exitUsage {
		t.Errorf("serve ended with %v, want code %d", err, exitUsage)
	}
	if err := startPiped(t, false, "serve", "--config", "/nowhere.yml").Wait(); !errors.As(err, &exit) || exit.ExitCode() != exitUsage {
		t.Errorf("serve, whose reader stands still, ended with %v, want code %d", err, exitUsage)
	}
	err := startPiped(t, true, "version").Wait()
	if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
		t.Errorf("version ended with %v, want a broken pipe", err)
	}
}

// The final message of a process reaches its log, however the process ends.
func TestQueuedOutputIsFlushedOnExit(t *testing.T) {
	var out, errs syncBuffer
	ended := 0
	a := newApp(stdio{strings.NewReader(""), &out, &errs}, server.Process{Exit: func(code int) { ended = code }})
	err := a.withQueuedOutput(func() error {
		_, _ = fmt.Fprintln(a.out, "registry ready")
		return &config.Error{Problems: []config.Problem{{Text: "the last word"}}}
	})
	if exitCode(err) != exitUsage || !isSilent(err) {
		t.Errorf("%v has code %d, and is to be said again: %v", err, exitCode(err), !isSilent(err))
	}
	if out.String() != "registry ready\n" || errs.String() != "pontoon: configuration: the last word\n" {
		t.Errorf("got %q and %q", out.String(), errs.String())
	}
	a.err = &errs
	_ = a.withQueuedOutput(func() error {
		_, _ = fmt.Fprintln(a.err, "cut off")
		a.process.Exit(exitNotFound) // the real function does not return
		if ended != exitNotFound || !strings.HasSuffix(errs.String(), "cut off\n") {
			t.Errorf("ended with %d after %q", ended, errs.String())
		}
		return nil
	})
}
