package proctree

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

const (
	// supervisorFlag is the supervisor's first argument. The program's path, the socket's descriptor and the command follow.
	supervisorFlag = "--supervise"
	// scanInterval is the longest time between two checks of the processes.
	scanInterval = 100 * time.Millisecond
	// killTimeout limits the wait for processes that SIGKILL does not end.
	killTimeout = time.Minute
)

// IsSupervisor reports whether Start has started this process. Its main function must then only call Supervise.
func IsSupervisor() bool { return len(os.Args) > 4 && os.Args[1] == supervisorFlag }

// supervisor is the state of the supervisor process.
type supervisor struct {
	socket *os.File
	// command is the command's process ID, or 0 after it has exited.
	command int
	// deadline and killAt are values of monotonicTime. killAt is 0 until the processes are being stopped.
	deadline, killAt time.Duration
	// termAt is the value of monotonicTime at which the descendants get SIGTERM, or 0.
	termAt time.Duration
	// known holds the descendants that the last scan found.
	known map[processID]bool
}

// Supervise runs the supervisor. The process must exit afterwards, with a code other than 0 after an error.
func Supervise() error {
	runtime.LockOSThread() // Pdeathsig applies to the thread that starts the command
	program, descriptor, args := os.Args[2], os.Args[3], os.Args[4:]
	signals := notifyOfStop()
	fd, err := strconv.Atoi(descriptor)
	if err != nil {
		return fmt.Errorf("parse the socket's descriptor: %w", err)
	}
	syscall.CloseOnExec(fd)
	s := &supervisor{socket: os.NewFile(uintptr(fd), "caller")}
	requests := make(chan request)
	go s.readRequests(requests) // ends with the process

	// After a slow start, the first deadline may have passed.
	for monotonicTime() >= s.deadline {
		r := <-requests
		if r.Stop {
			s.send(report{Error: "interrupted"})
			return nil
		}
		s.deadline = r.Deadline
	}

	cmd := exec.CommandContext(context.Background(), args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	adoptsOrphans := attach(cmd)
	if err := startInCallersGroup(cmd, program); err != nil {
		s.send(report{Error: err.Error()})
		return nil
	}
	s.command = cmd.Process.Pid
	return s.run(requests, signals, adoptsOrphans)
}

// startInCallersGroup starts cmd in the caller's process group. The supervisor first leaves that group, so that a signal to
// the group cannot suspend or kill it. It then leaves the session, where it would change the job control of an orphaned group.
func startInCallersGroup(cmd *exec.Cmd, program string) error {
	if group := syscall.Getpgrp(); group != 0 { // a group outside this PID namespace can only be inherited
		cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pgid = true, group
		if err := joinNewGroup(program); err != nil {
			return fmt.Errorf("leave the process group: %w", err)
		}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_, _ = syscall.Setsid() // fails only for the leader of a group
	return nil
}

// joinNewGroup moves this process to a new group. A temporary process creates the group, because a leader cannot call Setsid.
func joinNewGroup(program string) error {
	attributes := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{Setpgid: true}}
	leader, err := syscall.ForkExec(program, []string{"pontoon", "--help"}, attributes)
	if err != nil {
		return err
	}
	err = syscall.Setpgid(0, leader)
	_ = syscall.Kill(leader, syscall.SIGKILL) // it also exits by itself, and reap collects it
	return err
}

// readRequests forwards the caller's requests. The caller's exit counts as a request to stop.
func (s *supervisor) readRequests(requests chan<- request) {
	decoder := json.NewDecoder(s.socket)
	for {
		var r request
		if err := decoder.Decode(&r); err != nil {
			requests <- request{Stop: true}
			return
		}
		requests <- r
	}
}

func (s *supervisor) send(r report) {
	_ = json.NewEncoder(s.socket).Encode(r) // fails only if the caller has exited, which readRequests detects
}

// run returns when no process is left, or when the caller detaches from the processes.
func (s *supervisor) run(requests <-chan request, signals <-chan os.Signal, adoptsOrphans bool) error {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	for {
		running := s.reap()
		if !adoptsOrphans && len(s.descendants()) > 0 {
			running = true
		}
		if !running {
			return nil
		}
		now, wait := monotonicTime(), scanInterval
		s.terminateDescendants(now)
		switch {
		case now < s.deadline:
			wait = min(wait, s.deadline-now)
		case s.killAt == 0 || now < s.killAt:
			s.killAt = now
		}
		if s.killAt != 0 && now >= s.killAt {
			s.killAll() // repeatedly, because processes can fork during a scan
			if now > s.killAt+killTimeout {
				return fmt.Errorf("SIGKILL did not end the processes %v", s.descendants())
			}
		}
		select {
		case <-time.After(wait):
		case <-exits:
		case <-signals:
			s.terminate(0)
		case r := <-requests:
			s.deadline = max(s.deadline, r.Deadline)
			if r.Stop {
				s.terminate(r.Delay)
			}
			if r.Detach && s.killAt == 0 {
				return nil
			}
		}
	}
}

// terminate sends SIGTERM to the command, and schedules it for the descendants. Without a delay, it could end a cleanup that the
// command has begun because Ctrl-C has reached it too.
func (s *supervisor) terminate(delay time.Duration) {
	if s.killAt != 0 {
		return
	}
	now := monotonicTime()
	s.termAt, s.killAt = now+delay, now+KillDelay
	if s.command != 0 {
		sendTerm(s.command)
	}
}

// terminateDescendants sends the scheduled SIGTERM once, when it is due or the command has exited.
func (s *supervisor) terminateDescendants(now time.Duration) {
	due := now >= s.termAt || s.command == 0
	if s.termAt == 0 || !due {
		return
	}
	s.termAt = 0
	for _, pid := range s.descendants() {
		if pid != s.command {
			sendTerm(pid)
		}
	}
}

func sendTerm(pid int) {
	_ = syscall.Kill(pid, syscall.SIGTERM) // run detects a process that remains
	_ = syscall.Kill(pid, syscall.SIGCONT) // a suspended process cannot handle SIGTERM
}

func (s *supervisor) killAll() {
	for _, pid := range s.descendants() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // run detects a process that remains
	}
}

// reap collects the children that have exited, sends the command's status, and reports whether children remain.
func (s *supervisor) reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return !errors.Is(err, syscall.ECHILD)
		}
		if pid == s.command {
			s.command = 0
			s.send(report{Status: status})
		}
	}
}

// processID identifies a process. It includes the start time, because the system reuses PIDs.
type processID struct {
	pid   int
	start int64
}

// descendants returns the PIDs of the command and its descendants. Parents come first, so that a shell gets its signal before
// it can start its next step. If the system does not list processes, the result has only the command.
func (s *supervisor) descendants() (pids []int) {
	children := childrenByParent()
	queue := children[os.Getpid()]
	if len(queue) == 0 && s.command != 0 {
		return []int{s.command}
	}
	for _, orphan := range children[1] {
		if s.known[orphan] {
			queue = append(queue, orphan)
		}
	}
	s.known = map[processID]bool{}
	for i := 0; i < len(queue); i++ {
		p := queue[i]
		s.known[p] = true
		pids = append(pids, p.pid)
		queue = append(queue, children[p.pid]...)
	}
	return pids
}
