package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	// gitTimeout limits each Git command.
	gitTimeout = time.Minute
	// compileTimeout allows for an empty build cache.
	compileTimeout = 20 * time.Minute
	// copyDir is the place of the copy, below the root. It is fixed, because Go's build cache depends on the path.
	copyDir = "bin/exhibits"
	// waitDelay is how long to wait for the pipes of a killed command to close.
	waitDelay = 5 * time.Second
)

// tree is a copy of the source tree to which patches are applied.
type tree struct{ dir string }

// copyTree copies the working tree at root to copyDir, except for the files that Git ignores.
func copyTree(ctx context.Context, root string) (_ *tree, err error) {
	here := &tree{dir: root}
	listed, _ := here.exec(ctx, gitTimeout, nil, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if listed.err != nil {
		return nil, fmt.Errorf("list the files of %s: %w: %s", root, listed.err, listed.output)
	}
	dir, err := filepath.Abs(filepath.Join(root, copyDir))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o750); err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w; if no other run uses that folder, delete it", err)
	}
	to := &tree{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, to.remove())
		}
	}()
	return to, to.copyFiles(root, strings.Split(strings.TrimSuffix(listed.output, "\x00"), "\x00"))
}

// copyFiles copies the named regular files from root. It skips files that were deleted but are still in Git's index.
func (t *tree) copyFiles(root string, names []string) error {
	for _, name := range names {
		from, to := filepath.Join(root, name), filepath.Join(t.dir, name)
		info, err := os.Lstat(from)
		if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue
		}
		if err != nil {
			return err
		}
		body, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(to, body, info.Mode().Perm()); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) remove() error { return os.RemoveAll(t.dir) }

// apply applies a patch to the tree.
func (t *tree) apply(ctx context.Context, patch []byte) error {
	done, _ := t.exec(ctx, gitTimeout, patch, "git", "apply", "--whitespace=nowarn")
	if done.err != nil {
		return fmt.Errorf("it does not apply any more: recreate it for the current code: %s", done.output)
	}
	return nil
}

// revert reverses a patch.
func (t *tree) revert(ctx context.Context, patch []byte) error {
	done, _ := t.exec(context.WithoutCancel(ctx), gitTimeout, patch, "git", "apply", "--whitespace=nowarn", "--reverse")
	if done.err != nil {
		return fmt.Errorf("take the patch back: %w: %s", done.err, done.output)
	}
	return nil
}

// compile fills the build cache for the packages in a command line, so that the command's timeout does not depend on that cache.
// The command itself reports a build failure.
func (t *tree) compile(ctx context.Context, line string) {
	for word := range strings.FieldsSeq(line) {
		if strings.HasPrefix(word, ".") {
			t.exec(ctx, compileTimeout, nil, "go", "list", "-test", "-export", word)
		}
		if strings.HasPrefix(word, "./chaos") { // These tests build the binaries that they run.
			t.exec(ctx, compileTimeout, nil, "go", "list", "-export", "./cmd/pontoon")
			t.exec(ctx, compileTimeout, nil, "go", "list", "-export", "-tags=faults", "./cmd/pontoon")
		}
	}
}

// command runs a command line in the tree. It splits the line at spaces and does not use a shell.
func (t *tree) command(ctx context.Context, timeout time.Duration, line string) (outcome, time.Duration) {
	words := strings.Fields(line)
	return t.exec(ctx, timeout, nil, words[0], words[1:]...)
}

// exec runs a program in the tree in its own process group, so that cancellation also kills its children.
func (t *tree) exec(ctx context.Context, timeout time.Duration, input []byte, name string, args ...string) (outcome, time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	c.Dir, c.Stdin = t.dir, bytes.NewReader(input)
	// Prevent Git from finding an enclosing repository, in which case it would silently apply nothing.
	c.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(t.dir))
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	c.WaitDelay = waitDelay
	output, err := c.CombinedOutput()
	return outcome{output: string(output), err: err, timedOut: errors.Is(ctx.Err(), context.DeadlineExceeded)}, time.Since(began)
}
