package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Process is a program that a test started. It is killed when the test ends or the test binary dies.
type Process struct {
	t    testing.TB
	Name string
	Cmd  *exec.Cmd
	Log  *os.File
	// LogPipe copies the output to the log. It is nil if the process writes to the file directly.
	LogPipe *LogPipe
	Done    chan struct{} // closed when the process has exited
	err     error         // the exit error; read only after Done is closed

	mu       sync.Mutex       // guards the fields below
	mayExit  bool             // an exit does not fail the test
	mayPanic bool             // a panic does not fail the test
	sent     []syscall.Signal // signals that the test sent to end the process
	badExit  []string         // what was unacceptable about the exit
}

// StartProcess runs a program and appends its output to dir/name.log. An unexpected exit fails the test.
func StartProcess(t testing.TB, dir, name string, env []string, program string, args ...string) *Process {
	t.Helper()
	return Launch(t, false, dir, name, env, program, args...)
}

// Launch is StartProcess for a process that may be allowed to exit by itself.
func Launch(t testing.TB, mayExit bool, dir, name string, env []string, program string, args ...string) *Process {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{t: t, Name: name, Log: log, Done: make(chan struct{}), mayExit: mayExit}
	p.Cmd = exec.Command(program, args...)
	p.Cmd.Dir = dir
	p.Cmd.Env = append(os.Environ(), env...)
	p.Cmd.Stdout, p.Cmd.Stderr = log, log
	p.Cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ready := func() {}
	if slices.ContainsFunc(env, enablesFaults) {
		p.LogPipe, ready = attachLogPipe(t, p.Cmd, log)
	}
	if err := p.Cmd.Start(); err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	ready()
	go p.wait()
	t.Cleanup(func() { p.Kill() })
	return p
}

func (p *Process) wait() {
	p.err = p.Cmd.Wait()
	if p.LogPipe != nil {
		p.LogPipe.drain()
	}
	p.Log.Close()
	p.mu.Lock() // held while closing Done, so that forbidExit knows whether it came in time
	var failure error
	switch {
	case !p.mayExit:
		failure = p.recordBadExitLocked("ended by itself: %v", p.err)
	case p.crashed():
		failure = p.recordBadExitLocked("ended with %v", p.err)
	}
	close(p.Done)
	p.mu.Unlock()
	if failure != nil {
		p.t.Errorf("%v; the end of its log:\n%s", failure, Tail(p.Log.Name(), 25))
	}
}

// exitPanic is the exit code of the Go runtime after a panic or a fatal error.
const exitPanic = 2

// crashed reports whether the exited process panicked or was killed by a signal that the test did not send.
func (p *Process) crashed() bool {
	status, _ := p.Cmd.ProcessState.Sys().(syscall.WaitStatus)
	return status.Exited() && status.ExitStatus() == exitPanic && !p.mayPanic || status.Signaled() && !slices.Contains(p.sent, status.Signal())
}

// AllowExit allows the process to exit by itself.
func (p *Process) AllowExit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mayExit = true
}

// AllowPanic allows the process to exit by itself, also with a panic or after SIGQUIT.
func (p *Process) AllowPanic() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mayExit, p.mayPanic = true, true
}

// forbidExit reverts AllowExit. It returns false if the process has already exited.
func (p *Process) forbidExit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Exited() {
		return false
	}
	p.mayExit = false
	return true
}

// recordBadExitLocked records an unacceptable exit and returns it as an error. The caller holds p.mu.
func (p *Process) recordBadExitLocked(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	p.badExit = append(p.badExit, text)
	return errors.New(p.Name + " " + text)
}

// RecordBadExit records that the process exited, or failed to exit, in an unacceptable way, and returns that as an error.
func (p *Process) RecordBadExit(format string, args ...any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.recordBadExitLocked(format, args...)
}

// BadExit describes what was unacceptable about the exit of the process, or returns "".
func (p *Process) BadExit() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.badExit) == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s; see %s", p.Name, strings.Join(p.badExit, ", "), p.Log.Name())
}

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// ExitsWithin reports whether the process has exited or exits within d.
func (p *Process) ExitsWithin(d time.Duration) bool {
	select {
	case <-p.Done:
		return true
	case <-time.After(d):
		return false
	}
}

// WaitExit waits for the process to exit by itself and returns its exit error. A timeout is recorded as a bad exit.
func (p *Process) WaitExit(within time.Duration) error {
	select {
	case <-p.Done:
		return p.err
	case <-time.After(within):
		return p.RecordBadExit("is still running after %v", within)
	}
}

// Signal sends a signal. It does nothing if the process has exited.
func (p *Process) Signal(s syscall.Signal) {
	if err := p.Cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Errorf("signal %s: %v", p.Name, err)
	}
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	p.SignalAndWait(syscall.SIGKILL, time.Minute) // a busy disk may delay the exit
}

// Terminate sends SIGTERM, waits for the process to exit, and returns its exit error. A timeout fails the test.
func (p *Process) Terminate(within time.Duration) error {
	p.SignalAndWait(syscall.SIGTERM, within)
	return p.err
}

// SignalAndWait sends a signal and waits for the process to exit. On a timeout it fails the test and kills the process.
func (p *Process) SignalAndWait(s syscall.Signal, within time.Duration) {
	p.mu.Lock()
	p.mayExit = true
	p.sent = append(p.sent, s)
	p.mu.Unlock()
	p.Signal(s)
	select {
	case <-p.Done:
		return
	case <-time.After(within):
	}
	late := fmt.Errorf("%s did not end within %v of %v", p.Name, within, s)
	if s != syscall.SIGKILL { // a slow SIGKILL is not the process's fault
		late = p.RecordBadExit("did not end within %v of %v", within, s)
	}
	p.t.Error(late)
	p.mu.Lock()
	p.sent = append(p.sent, syscall.SIGKILL)
	p.mu.Unlock()
	p.Signal(syscall.SIGKILL)
	<-p.Done
}

// Pause stops the process with SIGSTOP.
func (p *Process) Pause() {
	p.Signal(syscall.SIGSTOP)
	// The threads keep serving until one of them is scheduled and stops the others.
	for until := time.Now().Add(5 * time.Second); !p.isStopping() && time.Now().Before(until); {
		time.Sleep(time.Millisecond)
	}
}

// Resume continues a paused process.
func (p *Process) Resume() { p.Signal(syscall.SIGCONT) }

// isStopping reports whether any thread has stopped or the process is gone.
func (p *Process) isStopping() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
	return len(threads) == 0 || slices.ContainsFunc(threads, func(path string) bool {
		stat, _ := os.ReadFile(path)
		return strings.Contains(string(stat), ") T ")
	})
}

// WaitStopped waits until all threads of a paused process have stopped. A thread in disk I/O stops only when that completes.
func (p *Process) WaitStopped(within time.Duration) error {
	for deadline := time.Now().Add(within); ; time.Sleep(time.Millisecond) {
		select {
		case <-p.Done:
			return nil
		default:
		}
		running, err := p.runningThread()
		if err != nil || running == "" {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s was paused %v ago, but a thread still runs: %s", p.Name, within, running)
		}
	}
}

// runningThread returns the stat line of a thread that is not stopped, or "".
func (p *Process) runningThread() (string, error) {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
	if err != nil || len(stats) == 0 {
		return "", fmt.Errorf("%s has no threads: %w", p.Name, err)
	}
	for _, file := range stats {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has exited
		}
		// See proc(5): the state follows the name, which is in parentheses and may contain any character.
		if s := string(stat); !strings.HasPrefix(s[strings.LastIndexByte(s, ')')+1:], " T") {
			return s, nil
		}
	}
	return "", nil
}
