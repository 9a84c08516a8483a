package scan

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// niceness lowers a scanner's CPU priority in favor of pushes and pulls.
	niceness = 10
	// pipeTimeout is how long a program's output pipes may stay open after it has exited.
	pipeTimeout = 2 * time.Second
	// tailBytes is how much of the end of a program's standard error is kept.
	tailBytes = 4 << 10
)

// runner runs a scanner executable.
type runner struct {
	// home is the program's persistent home directory. Each run also gets a temporary directory below scratch.
	home, scratch string
	env           map[string]string
	authority     func() []byte
	memory        int64
}

// run runs a program and returns its standard output. The program gets no shell, no input, and only PATH from this
// process's environment. If t is not nil, its pull token is passed in variables and in a file, because arguments are
// visible to all users.
func (r runner) run(ctx context.Context, argv []string, t *target) (_ []byte, err error) {
	if err := errors.Join(os.MkdirAll(r.home, 0o700), os.MkdirAll(r.scratch, 0o700)); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(r.scratch, "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	env, err := r.prepareDir(dir, t)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	out, stderr := &limitedBuffer{limit: maxReport, onFull: stop}, &tailBuffer{}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, env, out, stderr, pipeTimeout
	switch err := r.runGroup(ctx, cmd); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		if reason := stderr.lastMessage(); reason != nil {
			err = fmt.Errorf("%w: %w", err, reason)
		}
		return nil, fmt.Errorf("run %s: %w", filepath.Base(argv[0]), err)
	}
	return out.bytes, nil
}

// runGroup runs a program in its own process group, and kills the whole group afterwards.
func (r runner) runGroup(ctx context.Context, cmd *exec.Cmd) error {
	runtime.LockOSThread() // Linux sends the parent-death signal when the starting thread exits
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = processGroupAttr()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = syscall.Setpriority(syscall.PRIO_PGRP, cmd.Process.Pid, niceness) // the program may have exited, or already have a lower priority
	ctx, exited := context.WithCancel(ctx)
	var watcher errgroup.Group
	if r.memory > 0 {
		watcher.Go(func() error {
			err := watchMemory(ctx, cmd.Process.Pid, r.memory)
			if err != nil {
				_ = cmd.Cancel() // the program may have just exited
			}
			return err
		})
	}
	err := cmd.Wait()
	exited()
	_ = cmd.Cancel() // the group is usually empty by now
	return cmp.Or(watcher.Wait(), err)
}

// prepareDir writes the files for a run into dir and returns the run's environment.
func (r runner) prepareDir(dir string, t *target) (env []string, err error) {
	vars := map[string]string{"PATH": os.Getenv("PATH"), "HOME": r.home, "TMPDIR": dir}
	if pem := r.authority(); len(pem) > 0 { // Go programs read this directory in addition to the system's CA file
		vars["SSL_CERT_DIR"] = filepath.Join(dir, "certs")
		err = writeBelow(vars["SSL_CERT_DIR"], "pontoon.pem", pem)
	}
	maps.Copy(vars, r.env)
	if t != nil {
		maps.Copy(vars, map[string]string{
			"PONTOON_SCAN_REGISTRY": t.registry.String(), "PONTOON_SCAN_REPOSITORY": t.repository, "PONTOON_SCAN_DIGEST": t.digest.String(),
			"PONTOON_SCAN_AUTHORIZATION": t.authorization(true), "DOCKER_CONFIG": filepath.Join(dir, "docker"),
		})
		logins, marshalErr := json.Marshal(map[string]any{"auths": map[string]any{t.host(): map[string]string{"registrytoken": t.token}}})
		err = errors.Join(err, marshalErr, writeBelow(vars["DOCKER_CONFIG"], "config.json", logins))
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		env = append(env, name+"="+vars[name])
	}
	return env, err
}

func writeBelow(dir, name string, content []byte) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), content, 0o600)
}

// tailBuffer is a writer that keeps the last tailBytes bytes.
type tailBuffer struct{ bytes []byte }

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.bytes = append(t.bytes, p[max(0, len(p)-tailBytes):]...)
	t.bytes = t.bytes[max(0, len(t.bytes)-tailBytes):]
	return len(p), nil
}

// lastMessage returns the text from the last unindented line on, which is where programs explain a failure. It is nil for
// no output.
func (t *tailBuffer) lastMessage() error {
	text := strings.TrimSpace(string(t.bytes))
	if len(t.bytes) == tailBytes { // drop the partial first line: a truncated secret would escape redaction
		_, text, _ = strings.Cut(text, "\n")
	}
	for i := len(text) - 2; i >= 0; i-- {
		if text[i] == '\n' && !strings.ContainsRune(" \t\r\n", rune(text[i+1])) {
			return errors.New(text[i+1:])
		}
	}
	if text == "" {
		return nil
	}
	return errors.New(text)
}

// commandDriver is the driver for a program that takes an image as its last argument and prints a report in the adapter
// API's format.
type commandDriver struct {
	runner
	argv []string
}

func (p *commandDriver) info(context.Context) (scannerInfo, error) {
	_, err := exec.LookPath(p.argv[0])
	return scannerInfo{product: filepath.Base(p.argv[0])}, err
}

func (p *commandDriver) scan(ctx context.Context, _ scannerInfo, t target) (result, error) {
	out, err := p.run(ctx, append(slices.Clone(p.argv), t.reference()), &t)
	var report harborReport
	if err == nil {
		err = decode(out, &report)
	}
	if err != nil {
		return result{}, err
	}
	return report.result(t)
}
