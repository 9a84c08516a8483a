// Package proctree runs a command so that it can be stopped together with all its descendants.
//
//	caller ── socket ──► supervisor ──► command ──► descendants
//
// The supervisor is a second process of the calling program. It finds descendants by their parents, not by process group, so
// the command stays in the caller's group and shares its terminal, and descendants can have groups and sessions of their own.
//
// # Guarantees
//
//   - The processes are stopped if the caller's context ends, the caller gets SIGINT, SIGTERM, SIGHUP or SIGQUIT, the caller
//     is killed, or a signal ends the command. They get SIGTERM, and SIGKILL after KillDelay.
//   - They get SIGKILL at the deadline, even if the caller is suspended.
//
// # Non-guarantees
//
//   - If the command exits by itself, its descendants keep running, because it may have started a daemon.
//   - Processes that the user may not signal keep running. So do the descendants if the supervisor is killed.
//   - macOS cannot reparent orphans to the supervisor, which misses a process whose parent exits within scanInterval.
package proctree

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// KillDelay is the longest time between SIGTERM and SIGKILL.
const KillDelay = 5 * time.Second

// cleanupDelay is how long a command may stop its descendants itself after the caller has received a signal.
const cleanupDelay = 3 * time.Second

// ErrNotStopped means that the supervisor failed or was killed.
var ErrNotStopped = errors.New("processes of the command may still be running")

// Config describes a command. The fields other than Deadline are those of exec.Cmd.
type Config struct {
	Args, Env      []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Deadline is the time at which the processes are killed, unless Extend is called.
	Deadline time.Time
}

// request is a message to the supervisor.
type request struct {
	// Deadline is a value of monotonicTime, so a delayed message does not extend it.
	Deadline     time.Duration
	Stop, Detach bool
	// Delay postpones the SIGTERM of Stop for the descendants, while the command runs.
	Delay time.Duration
}

// report is the supervisor's only message: the command's status, or why it did not start.
type report struct {
	Status syscall.WaitStatus
	Error  string
}

// Tree is a running command with its descendants.
type Tree struct {
	supervisor *exec.Cmd
	socket     *os.File
	signals    chan os.Signal
}

// Start starts a command. The caller must call Wait.
func Start(c Config) (*Tree, error) {
	// The supervisor inherits its end under the same number. ExtraFiles would replace descriptors that the command inherits.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("create the supervisor's socket: %w", err)
	}
	syscall.CloseOnExec(ends[0])
	defer os.NewFile(uintptr(ends[1]), "caller").Close()
	t := &Tree{socket: os.NewFile(uintptr(ends[0]), "supervisor"), signals: notifyOfStop()}
	t.supervisor = exec.CommandContext(context.Background(), executable())
	t.supervisor.Args = append([]string{"pontoon", supervisorFlag, t.supervisor.Path, strconv.Itoa(ends[1])}, c.Args...)
	t.supervisor.Env = c.Env
	t.supervisor.Stdin, t.supervisor.Stdout, t.supervisor.Stderr = c.Stdin, c.Stdout, c.Stderr
	t.Extend(c.Deadline)
	if err := t.supervisor.Start(); err != nil {
		t.close()
		return nil, fmt.Errorf("start the supervisor: %w", err)
	}
	return t, nil
}

// Extend moves the deadline. It may be called concurrently with Wait.
func (t *Tree) Extend(deadline time.Time) {
	t.send(request{Deadline: monotonicTime() + time.Until(deadline)})
}

func (t *Tree) send(r request) {
	_ = json.NewEncoder(t.socket).Encode(r) // fails only if the supervisor has exited, which Wait detects
}

func (t *Tree) close() {
	signal.Stop(t.signals)
	t.socket.Close()
}

// Wait returns the command's exit code, or an error if the command did not start, was ended by a signal, or exited with 0
// after it was interrupted. If the processes are being stopped, Wait returns after the last of them, or with ErrNotStopped.
func (t *Tree) Wait(ctx context.Context) (int, error) {
	defer t.close()
	var result report
	var readErr error
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		readErr = json.NewDecoder(t.socket).Decode(&result)
	}()
	interrupted, delay := true, time.Duration(0)
	select {
	case <-ctx.Done():
		signal.Stop(notifyOfStop()) // A signal may have canceled ctx. Stop waits until it is in all channels.
		if len(t.signals) > 0 {
			delay = cleanupDelay
		}
	case <-t.signals:
		delay = cleanupDelay
	case <-exited:
		// Ctrl-C also reaches the command, which may exit first. Stop waits until received signals are in their channels.
		signal.Stop(notifyOfStop())
		interrupted = len(t.signals) > 0 || ctx.Err() != nil || result.Status.Signaled()
	}
	t.send(request{Stop: interrupted, Detach: !interrupted, Delay: delay})
	<-exited
	if err := cmp.Or(t.supervisor.Wait(), readErr); err != nil {
		return 0, fmt.Errorf("%w: supervisor: %w", ErrNotStopped, err)
	}
	switch {
	case result.Error != "":
		return 0, errors.New(result.Error)
	case result.Status.Signaled():
		return 0, fmt.Errorf("signal: %v", result.Status.Signal())
	case interrupted && result.Status.ExitStatus() == 0:
		return 0, errors.New("interrupted")
	}
	return result.Status.ExitStatus(), nil
}

// notifyOfStop returns a channel for the signals that stop a tree. An ignored signal stays ignored, as nohup requires.
func notifyOfStop() chan os.Signal {
	signals := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
}

// monotonicTime reads a monotonic clock that has the same value in all processes.
func monotonicTime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // this clock always exists
	return time.Duration(now.Nano())
}

// executable returns a path of this program. The link in /proc stays valid if an upgrade replaces the file.
func executable() string {
	const link = "/proc/self/exe"
	if _, err := os.Stat(link); err == nil {
		return link
	}
	return os.Args[0]
}
