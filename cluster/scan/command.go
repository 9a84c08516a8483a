package scan

import (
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
)

const (
	// niceness leaves the cores to pushes and pulls.
	niceness = 10
	// pipeTime is how long a program that has ended may leave its output open.
	pipeTime = 2 * time.Second
	// tailBytes of what a program says on its standard error are kept.
	tailBytes = 4 << 10
)

// runner starts a scanner's program.
type runner struct {
	// home is the program's own directory, which stays. Each run has another below scratch.
	home, scratch string
	env           map[string]string
	authority     func() []byte
}

// run answers what a program prints. It gets no shell, no input and none of this process's environment but PATH. The right to
// pull the target, if there is one, is in variables and in a file, since everybody can read arguments.
func (r runner) run(ctx context.Context, argv []string, t *target) (_ []byte, err error) {
	if err := errors.Join(os.MkdirAll(r.home, 0o700), os.MkdirAll(r.scratch, 0o700)); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(r.scratch, "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	env, err := r.furnish(dir, t)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	out, said := &capped{limit: maxReport, full: stop}, &tail{}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, env, out, said, pipeTime
	switch err := runGroup(cmd); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		if why := said.last(); why != nil {
			err = fmt.Errorf("%w: %w", err, why)
		}
		return nil, fmt.Errorf("run %s: %w", filepath.Base(argv[0]), err)
	}
	return out.bytes, nil
}

// runGroup runs a program in a process group of its own, and leaves nothing of that behind.
func runGroup(cmd *exec.Cmd) error {
	runtime.LockOSThread() // Linux takes the end of the starting thread for that of the parent
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = ownGroup()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = syscall.Setpriority(syscall.PRIO_PGRP, cmd.Process.Pid, niceness) // it may have ended, or be nicer already
	err := cmd.Wait()
	_ = cmd.Cancel() // the group is empty, as a rule
	return err
}

// furnish writes the files of a run into dir, and answers its environment.
func (r runner) furnish(dir string, t *target) (env []string, err error) {
	vars := map[string]string{"PATH": os.Getenv("PATH"), "HOME": r.home, "TMPDIR": dir}
	if pem := r.authority(); len(pem) > 0 { // Go reads this directory beside the system's file
		vars["SSL_CERT_DIR"] = filepath.Join(dir, "certs")
		err = writeBelow(vars["SSL_CERT_DIR"], "pontoon.pem", pem)
	}
	maps.Copy(vars, r.env)
	if t != nil {
		maps.Copy(vars, map[string]string{
			"PONTOON_SCAN_REGISTRY": t.registry.String(), "PONTOON_SCAN_REPOSITORY": t.repository, "PONTOON_SCAN_DIGEST": t.digest.String(),
			"PONTOON_SCAN_AUTHORIZATION": t.authorization(true), "DOCKER_CONFIG": filepath.Join(dir, "docker"),
		})
		logins, unwritten := json.Marshal(map[string]any{"auths": map[string]any{t.host(): map[string]string{"registrytoken": t.token}}})
		err = errors.Join(err, unwritten, writeBelow(vars["DOCKER_CONFIG"], "config.json", logins))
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

// tail keeps the end of what is written.
type tail struct{ bytes []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.bytes = append(t.bytes, p[max(0, len(p)-tailBytes):]...)
	t.bytes = t.bytes[max(0, len(t.bytes)-tailBytes):]
	return len(p), nil
}

// last answers the last line that is not indented, with all after it: there programs say why they end.
func (t *tail) last() error {
	text := strings.TrimSpace(string(t.bytes))
	if len(t.bytes) == tailBytes { // what was cut may be a secret, which would not be recognised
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

// program is a scanner that takes an image as its last argument and prints the adapter API's report.
type program struct {
	runner
	argv []string
}

func (p *program) about(context.Context) (about, error) {
	_, err := exec.LookPath(p.argv[0])
	return about{product: filepath.Base(p.argv[0])}, err
}

func (p *program) scan(ctx context.Context, _ about, t target) (result, error) {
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
